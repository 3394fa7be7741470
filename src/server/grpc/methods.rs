//! The method table: each method's permission, which is checked before its message is read, and its handler.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::extract::Request;
use axum::response::Response;
use elacsym_api::Action::{Inspect, Maintain, Manage, Read, Write};
use elacsym_api::Service;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::call::{Call, Reply};
use super::shape::{FILES, Shape};
use super::v1::{admin, bulk, search};
use super::vecstore::{records, tenants};
use super::{health, reflection};
use crate::error::Result;
use crate::http::Permission::{self, InBody, Key, Operator, Owner, Public};
use crate::http::RouteKind;

pub(super) struct Method {
    pub(super) path: &'static str,
    pub(super) permission: Permission,
    pub(super) kind: RouteKind,
    pub(super) handler: Handler,
}

type PublicHandler = fn(Service, Request) -> BoxFuture<'static, Result<Response>>;

pub(super) enum Handler {
    Public(PublicHandler),
    /// A handler, and the type of its requests.
    Authenticated(
        fn(Call) -> BoxFuture<'static, Result<Reply>>,
        &'static Shape,
    ),
}

/// Builds methods from rows of the form `Name, permission, kind, handler;`.
macro_rules! methods {
    ($($service:literal { $($name:ident, $permission:expr, $kind:ident, $handler:path;)+ })+) => {
        [$($({
            let path = concat!("/", $service, "/", stringify!($name));
            Method {
                path,
                permission: $permission,
                kind: RouteKind::$kind,
                handler: Handler::Authenticated(|call| $handler(call).boxed(), request_shape(path)),
            }
        },)+)+]
    };
}

#[rustfmt::skip]
static METHODS: LazyLock<BTreeMap<&'static str, Method>> = LazyLock::new(|| {
    let authenticated = methods! {
        "elacsym.v1.SearchService" {
            Write,                 InBody(Write),    Write,      search::write;
            Batch,                 InBody(Write),    Write,      search::batch;
            BulkLoad,              InBody(Write),    Load,       bulk::load;
            Query,                 InBody(Read),     Query,      search::query;
            StreamQuery,           InBody(Read),     Query,      search::stream_query;
            FollowChanges,         InBody(Read),     Query,      search::follow_changes;
            Estimate,              InBody(Inspect),  Repeatable, search::estimate;
            Explain,               InBody(Read),     Repeatable, search::explain;
            GetDocument,           InBody(Read),     Repeatable, search::get_document;
            PutDocument,           InBody(Write),    Change,     search::put_document;
            PatchDocument,         InBody(Write),    Change,     search::patch_document;
            DeleteDocument,        InBody(Write),    Change,     search::delete_document;
            ListNamespaces,        Key,              Repeatable, search::list_namespaces;
            DescribeNamespace,     InBody(Read),     Repeatable, search::describe_namespace;
        }
        "elacsym.v1.AdminService" {
            CreateNamespace,       Operator,         Change,     admin::create_tenant;
            GetNamespace,          Owner,            Repeatable, admin::tenant;
            ListNamespaces,        Operator,         Repeatable, admin::list_tenants;
            UpdateNamespaceQuotas, Operator,         Change,     admin::set_quotas;
            UpdateNamespaceStatus, Operator,         Change,     admin::set_status;
            DeleteNamespace,       Operator,         Change,     admin::delete_tenant;
            GetNamespaceStats,     Owner,            Repeatable, admin::tenant_stats;
            GetTotals,             Operator,         Repeatable, admin::totals;
            CreateKey,             Operator,         Change,     admin::create_key;
            ListKeys,              Operator,         Repeatable, admin::list_keys;
            RotateKey,             Operator,         Change,     admin::rotate_key;
            RevokeKey,             Operator,         Change,     admin::revoke_key;
            PutAlias,              InBody(Manage),   Change,     admin::put_alias;
            GetAlias,              Key,              Repeatable, admin::alias;
            ListAliases,           Key,              Repeatable, admin::list_aliases;
            DeleteAlias,           InBody(Manage),   Change,     admin::delete_alias;
            Flush,                 InBody(Write),    Repeatable, admin::flush;
            Compact,               InBody(Write),    Repeatable, admin::compact;
            PurgeAndCompact,       InBody(Write),    Repeatable, admin::purge_and_compact;
            Branch,                InBody(Write),    Change,     admin::branch;
            CreateSnapshot,        InBody(Write),    Change,     admin::create_snapshot;
            ListSnapshots,         InBody(Inspect),  Repeatable, admin::list_snapshots;
            RestoreSnapshot,       InBody(Maintain), Change,     admin::restore_snapshot;
            DeleteSnapshot,        InBody(Manage),   Change,     admin::delete_snapshot;
        }
        "vecstore.VecStoreService" {
            Upsert,                InBody(Write),    Change,     records::upsert;
            BatchUpsert,           InBody(Write),    Write,      records::batch_upsert;
            Delete,                InBody(Write),    Change,     records::delete;
            SoftDelete,            InBody(Write),    Change,     records::soft_delete;
            Restore,               InBody(Write),    Change,     records::restore;
            Query,                 InBody(Read),     Query,      records::query;
            QueryStream,           InBody(Read),     Query,      records::stream_query;
            HybridQuery,           InBody(Read),     Query,      records::hybrid_query;
            Compact,               InBody(Write),    Repeatable, records::compact;
            GetStats,              InBody(Inspect),  Repeatable, records::stats;
            CreateSnapshot,        InBody(Write),    Change,     records::create_snapshot;
            ListSnapshots,         InBody(Inspect),  Repeatable, records::list_snapshots;
            RestoreSnapshot,       InBody(Maintain), Change,     records::restore_snapshot;
        }
        "vecstore.VecStoreAdminService" {
            CreateNamespace,       Operator,         Change,     tenants::create;
            GetNamespace,          Owner,            Repeatable, tenants::get;
            ListNamespaces,        Operator,         Repeatable, tenants::list;
            UpdateNamespaceQuotas, Operator,         Change,     tenants::set_quotas;
            UpdateNamespaceStatus, Operator,         Change,     tenants::set_status;
            DeleteNamespace,       Operator,         Change,     tenants::delete;
            GetNamespaceStats,     Owner,            Repeatable, tenants::stats;
            GetAggregateStats,     Operator,         Repeatable, tenants::totals;
        }
    };
    let public: [(&str, PublicHandler); 5] = [
        ("/grpc.health.v1.Health/Check",                                   health::serve),
        ("/grpc.health.v1.Health/Watch",                                   health::serve),
        ("/vecstore.VecStoreService/HealthCheck",                          health::serve_vecstore),
        ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",      reflection::serve_v1),
        ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", reflection::serve_v1alpha),
    ];
    let public = public.map(|(path, handler)| Method {
        path,
        permission: Public,
        kind: RouteKind::Repeatable,
        handler: Handler::Public(handler),
    });
    authenticated.into_iter().chain(public).map(|method| (method.path, method)).collect()
});

pub(super) fn find(path: &str) -> Option<&'static Method> {
    METHODS.get(path)
}

/// The path and the type of request of each method in the `.proto` files.
fn declared_methods() -> impl Iterator<Item = (String, &'static str)> {
    FILES.file.iter().flat_map(|file| {
        file.service.iter().flat_map(|service| {
            let prefix = format!("/{}.{}/", file.package(), service.name());
            service
                .method
                .iter()
                .map(move |method| (prefix.clone() + method.name(), method.input_type()))
        })
    })
}

fn request_shape(path: &str) -> &'static Shape {
    let method = declared_methods().find(|(declared_path, _)| declared_path == path);
    method
        .and_then(|(_, name)| Shape::named(name))
        .expect("a declared method")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_in_the_proto_files_has_a_handler() {
        let unserved = declared_methods().filter(|(path, _)| find(path).is_none());
        assert_eq!(unserved.collect::<Vec<_>>(), []);
    }
}
