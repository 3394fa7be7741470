//! A route, and the router that is built together with the list of its routes.

use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, on};

use super::AppState;
#[cfg(test)]
use super::openapi::builder::Description;
use super::permission::Permission;

/// A method on a path, and the permission that it needs.
#[derive(Debug, Clone)]
pub struct Route {
    /// The method. `GET` includes `HEAD`.
    pub method: Method,
    /// The path pattern.
    pub path: &'static str,
    pub(super) permission: Permission,
    /// The entry in the OpenAPI document, which the routes of the console lack.
    #[cfg(test)]
    pub(super) description: Option<Description>,
}

/// A router under construction, and the list of its routes.
#[derive(Default)]
pub(super) struct Table {
    pub(super) router: Router<AppState>,
    pub(super) routes: Vec<Route>,
}

impl Table {
    pub(super) fn add<T: 'static>(
        &mut self,
        method: Method,
        path: &'static str,
        permission: Permission,
        handler: impl Handler<T, AppState>,
    ) {
        let filter = MethodFilter::try_from(method.clone()).expect("a standard method");
        self.router = std::mem::take(&mut self.router).route(path, on(filter, handler));
        self.routes.push(Route {
            method,
            path,
            permission,
            #[cfg(test)]
            description: None,
        });
    }

    #[cfg(test)]
    pub(super) fn describe_last(&mut self, description: Description) {
        let route = self.routes.last_mut().expect("a route was just added");
        route.description = Some(description);
    }
}
