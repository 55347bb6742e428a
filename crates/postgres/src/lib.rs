//! Fails PostgreSQL over with a ticket.
