//! Passes each request to one of the separate databases of a server for tests.
//!
//! The default database owns the listeners, and serves requests that name no other one.
//!
//! | protocol | names its database by |
//! |---|---|
//! | DynamoDB's API | the access key and the region of its signature |
//! | gRPC | the header `authorization: Database NAME`. Such a client uses no lanes |
//! | the admin port | a parameter or a cookie: see `browsers::choice` |

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use stator_model::api::{Access, OperationKind};
use stator_model::{Error, ErrorKind, Result};
use stator_proto::access::DATABASE_SCHEME;
use stator_server_control::parts::NodeParts;
use stator_server_entry::Entry;
use tonic::codegen::Service as _;
use tonic::service::Routes;

use super::HttpOptions;
use super::budget::refusal;
use crate::browsers::choice::{DatabaseChoice, PATH};
use crate::databases::DatabaseName;
use crate::request_head::RequestHead;
use crate::signature;

/// All databases but the default one.
pub trait Databases: Send + Sync {
    /// Finds a database. Unless the request `changes` it, any empty one may stand in for it. The
    /// database runs as long as the result exists.
    fn find(
        self: Arc<Self>,
        name: DatabaseName,
        changes: bool,
    ) -> BoxFuture<'static, Result<Arc<DatabaseServices>>>;

    /// The databases that run or have a folder, sorted.
    fn names(&self) -> Vec<DatabaseName>;
}

/// The handlers of a database for each protocol.
pub struct DatabaseServices {
    pub(super) entry: Arc<Entry>,
    pub(super) options: HttpOptions,
    grpc: Router,
    admin: Router,
}

impl DatabaseServices {
    /// Creates the handlers, and a task that the node must run for its metrics.
    pub fn new(
        node: Arc<NodeParts>,
        entry: Arc<Entry>,
        console: Router,
        options: HttpOptions,
    ) -> BoxFuture<'static, Result<(Self, BoxFuture<'static, ()>), String>> {
        Box::pin(async move {
            let grpc = super::routes(&node, &entry, options.clone()).await?.0.into_axum_router();
            let (admin, task) = super::admin::routes(node, entry.clone(), console);
            Ok((Self { entry, options, grpc, admin }, task))
        })
    }
}

/// Whether an operation can change a database that has no tables.
fn changes_empty_database(kind: OperationKind) -> bool {
    matches!(kind.access(), Access::ChangeTables | Access::ChangeCluster)
        && kind != OperationKind::DeleteTable
}

/// Finds the database for a request of DynamoDB's API. `None` stands for the default one.
pub(super) async fn of_signature(
    options: &HttpOptions,
    head: &RequestHead<'_>,
) -> Result<Option<Arc<DatabaseServices>>> {
    let Some(databases) = options.databases.clone() else { return Ok(None) };
    let operation = head.text("x-amz-target").and_then(|it| it.rsplit('.').next());
    let (Some(kind), Some((key_id, region))) =
        (operation.and_then(OperationKind::from_name), signature::key_and_region(head))
    else {
        return Ok(None);
    };
    let name = DatabaseName::of(&key_id, &region)?;
    databases.find(name, changes_empty_database(kind)).await.map(Some)
}

/// Stands before the routes of the default database.
#[derive(Clone)]
struct Dispatcher {
    databases: Arc<dyn Databases>,
    entry: Arc<Entry>,
    default: Router,
}

/// Adds the choice of a database to the routes of the client port.
pub(super) fn dispatch_grpc(routes: Routes, entry: &Arc<Entry>, options: &HttpOptions) -> Routes {
    async fn respond(State(dispatcher): State<Dispatcher>, request: Request) -> Response {
        dispatcher.grpc(request).await.unwrap_or_else(|error| refusal(&error).into_http())
    }
    let Some(databases) = options.databases.clone() else { return routes };
    let state = Dispatcher { databases, entry: entry.clone(), default: routes.into_axum_router() };
    let router: Router = Router::new().fallback(respond).with_state(state);
    router.into()
}

/// Adds the choice of a database to the routes of the admin port.
pub(super) fn dispatch_admin(default: Router, entry: Arc<Entry>, options: &HttpOptions) -> Router {
    async fn respond(State(dispatcher): State<Dispatcher>, request: Request) -> Response {
        dispatcher.admin(request).await.unwrap_or_else(|error| admin_error(&error))
    }
    let Some(databases) = options.databases.clone() else { return default };
    Router::new().fallback(respond).with_state(Dispatcher { databases, entry, default })
}

impl Dispatcher {
    async fn grpc(self, request: Request) -> Result<Response> {
        let Some((name, changes)) = named_in_call(&request)? else {
            return Ok(pass(self.default, request).await);
        };
        let database = self.databases.find(name, changes).await?;
        Ok(pass(database.grpc.clone(), request).await)
    }

    async fn admin(self, request: Request) -> Result<Response> {
        let (mut head, body) = request.into_parts();
        let (mut choice, cookie) = DatabaseChoice::read(&self.entry, &head)?;
        // The list must work even if the chosen database cannot start.
        let database = if head.uri.path() == PATH {
            choice.listed = self.databases.names();
            None
        } else if choice.name.is_default() {
            None
        } else {
            Some(self.databases.find(choice.name.clone(), !head.method.is_safe()).await?)
        };
        head.extensions.insert(choice);
        let router = database.as_ref().map_or(self.default, |it| it.admin.clone());
        let mut response = pass(router, Request::from_parts(head, body)).await;
        if let Some(cookie) = cookie {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
        Ok(response)
    }
}

/// The database that a gRPC call names, unless it is the default, and whether the call changes it.
fn named_in_call(request: &Request) -> Result<Option<(DatabaseName, bool)>> {
    let method = request.uri().path().strip_prefix("/stator.v1.Stator/");
    let given = request.headers().get(header::AUTHORIZATION);
    let name = given.and_then(|it| it.as_bytes().strip_prefix(DATABASE_SCHEME.as_bytes()));
    let Some((method, name)) = method.zip(name) else { return Ok(None) };
    let name = DatabaseName::new(&String::from_utf8_lossy(name))?;
    let changes = OperationKind::from_name(method).is_none_or(changes_empty_database);
    Ok((!name.is_default()).then_some((name, changes)))
}

async fn pass(mut router: Router, request: Request) -> Response {
    let Ok(response) = router.call(request).await;
    response
}

fn admin_error(error: &Error) -> Response {
    let status = match error.kind() {
        ErrorKind::Validation => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let body = serde_json::json!({"message": error.message()}).to_string();
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}
