//! A route, and the router that is built together with the list of its routes.

use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, on};
use elacsym_api::wire::parameters::Parameters;

use super::AppState;
#[cfg(test)]
use super::openapi::builder::Description;
use super::permission::Permission;
use crate::error::{Error, Result};

/// The parameter by which turbopuffer's clients tell apart their methods on one route.
pub(super) const OVERLOAD_PARAMETER: &str = "stainless_overload";

/// The length of `null`. Clients send that or `{}` where there is nothing to say.
pub(super) const EMPTY_BODY_BYTES_MAX: u64 = 4;

/// A method on a path, and the permission that it needs.
#[derive(Debug, Clone)]
pub struct Route {
    /// The method. `GET` includes `HEAD`.
    pub method: Method,
    /// The path pattern.
    pub path: &'static str,
    pub(super) permission: Permission,
    /// The names of the query parameters.
    parameter_names: &'static [&'static str],
    takes_body: bool,
    /// The entry in the OpenAPI document, which the routes of the console lack.
    #[cfg(test)]
    pub(super) description: Option<Description>,
}

impl Route {
    fn is_change(&self) -> bool {
        self.method != Method::GET && self.permission.exceeds_reading()
    }

    pub(super) fn refuses_body(&self) -> bool {
        self.is_change() && !self.takes_body
    }

    /// Refuses the parameters and the body that a change would ignore, such as `dry_run`. Errors: `InvalidRequest`.
    pub(super) fn check_options(&self, parameters: &Parameters, body_bytes: u64) -> Result<()> {
        if !self.is_change() {
            return Ok(());
        }
        let options = parameters.without(OVERLOAD_PARAMETER);
        options.only(self.parameter_names)?;
        if self.refuses_body() && body_bytes > EMPTY_BODY_BYTES_MAX {
            return Err(Error::invalid(format!(
                "`{} {}` takes no body, and would ignore its options: leave the body out",
                self.method, self.path
            )));
        }
        Ok(())
    }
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
            parameter_names: &[],
            takes_body: false,
            #[cfg(test)]
            description: None,
        });
    }

    pub(super) fn set_last_options(&mut self, names: &'static [&'static str], takes_body: bool) {
        let route = self.routes.last_mut().expect("a route was just added");
        route.parameter_names = names;
        route.takes_body = takes_body;
    }

    #[cfg(test)]
    pub(super) fn describe_last(&mut self, description: Description) {
        let route = self.routes.last_mut().expect("a route was just added");
        route.description = Some(description);
    }
}
