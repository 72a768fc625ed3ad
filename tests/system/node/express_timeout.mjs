// An Express application with connect-timeout, which responds with an error while the handler continues.
// GET /charges returns the number of handlers that have finished.
import timeout from "connect-timeout";
import express from "express";

let charges = 0;
const app = express();
app.post("/pay", timeout("400ms"), (request) => request.once("timeout", () => charges++));
app.get("/charges", (request, response) => response.json(charges));
app.use((error, request, response, next) => next(Object.assign(error, { status: Number(request.query.status ?? 503) })));
app.set("env", "test");  // The default error handler then logs nothing.
const server = app.listen(0, "127.0.0.1", () => console.log(server.address().port));
