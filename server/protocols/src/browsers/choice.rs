//! Lets a request to the admin port choose one of the separate databases of a server for tests.
//!
//! The parameter `database` chooses it. A browser then keeps it in a cookie, so links need not
//! repeat it.

use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use stator_model::Result;
use stator_server_entry::Entry;

use super::guard;
use crate::admin::Remote;
use crate::databases::DatabaseName;

/// The path of the list of databases.
pub const PATH: &str = "/databases";

/// The database of a request. The request has it as an extension.
#[derive(Clone)]
pub struct DatabaseChoice {
    pub name: DatabaseName,
    /// All databases but the default one, in a request for their list.
    pub listed: Vec<DatabaseName>,
}

impl DatabaseChoice {
    /// Reads the choice, and returns the cookie to set for it.
    ///
    /// # Errors
    /// The name is invalid, or comes from another web page, which must not start databases.
    pub(crate) fn read(entry: &Entry, head: &Parts) -> Result<(Self, Option<HeaderValue>)> {
        // A browser sends a cookie to all ports of a host.
        let port = guard::host(head).rsplit(':').next().and_then(|it| it.parse::<u16>().ok());
        let prefix = format!("stator-database-{}=", port.unwrap_or(80));
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let given = query.filter(|(name, _)| name == "database").last();
        let Some((_, given)) = given.filter(|(_, value)| !value.is_empty()) else {
            let headers = head.headers.get_all(header::COOKIE).iter();
            let mut cookies =
                headers.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(';'));
            let name =
                cookies.find_map(|it| DatabaseName::decode(it.trim().strip_prefix(&prefix)?));
            return Ok((Self { name: name.unwrap_or_default(), listed: Vec::new() }, None));
        };
        if ["origin", "sec-fetch-site"].into_iter().any(|it| head.headers.contains_key(it))
            && let Some(remote) = head.extensions.get::<Remote>()
        {
            guard::check(entry, remote, head)?;
        }
        let name = DatabaseName::new(&given)?;
        let accepted = head.headers.get(header::ACCEPT);
        let is_browser = accepted.is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        let cookie = format!("{prefix}{}; Path=/; HttpOnly; SameSite=Lax", name.encoded());
        let cookie = HeaderValue::try_from(cookie).ok().filter(|_| is_browser);
        Ok((Self { name, listed: Vec::new() }, cookie))
    }
}
