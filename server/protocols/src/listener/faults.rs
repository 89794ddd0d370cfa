//! `/faults` on the admin port of `stator local`.
//!
//! ```text
//! POST   /faults     adds the fault in the body
//! GET    /faults     lists the faults, and how many requests have had each
//! DELETE /faults     removes all ordered faults
//! DELETE /faults/ID  removes one
//! ```
//! The server checks no credentials, so only web pages are kept out. Browsers send `Origin` with
//! every `POST` and `DELETE`.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{delete, get};
use bytes::Bytes;
use serde_json::{Value, json};
use stator_server_control::entry::Entry;
use stator_server_data::local_faults::{Fault, Faults};

const BODY_BYTES_MAX: usize = 16 << 10;

/// Other nodes have none of the routes.
pub(super) fn router(entry: &Entry) -> Router {
    let Some(faults) = entry.faults() else { return Router::new() };
    Router::new()
        .route("/faults", get(list).post(add).delete(clear))
        .route("/faults/{id}", delete(remove))
        .route_layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .route_layer(from_fn(refuse_web_pages))
        .with_state(faults.clone())
}

async fn refuse_web_pages(request: Request, next: Next) -> Response {
    if request.headers().contains_key(header::ORIGIN) {
        return refusal(
            StatusCode::FORBIDDEN,
            "web pages cannot use faults: send no header Origin",
        );
    }
    next.run(request).await
}

async fn add(State(faults): State<Arc<Faults>>, body: Bytes) -> Response {
    match Fault::from_json(&body).and_then(|fault| faults.add(fault)) {
        Ok(added) => answer(StatusCode::OK, &json!(added)),
        Err(error) => refusal(StatusCode::BAD_REQUEST, error.message()),
    }
}

async fn list(State(faults): State<Arc<Faults>>) -> Response {
    answer(StatusCode::OK, &json!({"faults": faults.list()}))
}

async fn clear(State(faults): State<Arc<Faults>>) -> Response {
    faults.clear();
    answer(StatusCode::OK, &json!({}))
}

async fn remove(State(faults): State<Arc<Faults>>, Path(id): Path<String>) -> Response {
    if id.parse::<u64>().is_ok_and(|id| faults.remove(id)) {
        return answer(StatusCode::OK, &json!({}));
    }
    refusal(StatusCode::NOT_FOUND, "no fault has this id: GET /faults lists them")
}

fn refusal(status: StatusCode, message: &str) -> Response {
    answer(status, &json!({"message": message}))
}

fn answer(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}
