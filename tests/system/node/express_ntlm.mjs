// An Express application behind express-ntlm, which accepts every password without a domain controller.
// Each request that reaches the application returns its user. GET /users lists them, and needs no login.
import express from "express";
import ntlm from "express-ntlm";

const users = [];
const app = express();
app.get("/users", (request, response) => response.json(users));
app.use(ntlm());
app.use((request, response) => {
  users.push(request.ntlm.UserName);
  response.send(request.ntlm.UserName);
});
const server = app.listen(0, "127.0.0.1", () => console.log(server.address().port));
