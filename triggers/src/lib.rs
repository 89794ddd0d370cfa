//! The events, filters and HTTP calls of triggers.
