mod joining;
mod queries;
