"""HTTP/1.1 conformance cases for requests and responses, and a runner that works with Oncegate or any other proxy."""
