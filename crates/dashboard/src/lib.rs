//! The web page of `sitegate dashboard`, and its server.
