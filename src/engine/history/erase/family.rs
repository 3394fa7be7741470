//! Finds the namespaces that may have documents of another: through its lineage, an earlier use of its name, or its alias.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Erase;
use super::discovery::{Discovery, bound_id};
use super::lineage::{Kinship, Lineage, Member};
use super::locations::Locations;
use crate::catalog::Catalog;
use crate::error::{Code, Result};
use crate::format::erasure::{ErasureMarker, Suspicion};
use crate::format::path::ERASURES;
use crate::lsm::state::Lifecycle;
use crate::namespace::Namespace;
use crate::types::{NamespaceId, NamespaceName};

/// The files of a member that is not gone.
pub(super) enum Presence {
    /// A live, deleted or half-removed namespace.
    Open(Arc<Namespace>),
    /// A namespace whose key is revoked.
    Locked { is_live: bool },
    /// A branch or a copy that is being made, or was abandoned.
    Unnamed,
}

/// The namespaces that may have the documents of a request.
pub(super) struct Family {
    own_id: NamespaceId,
    /// The incarnations of tenants that an operator has deleted.
    pub(super) retired: BTreeSet<NamespaceId>,
    /// The strangers that are reaped but for the files that a namesake has borrowed, branches before their sources.
    pub(super) reaped_lenders: Vec<Arc<Namespace>>,
    pub(super) lineage: Lineage,
    pub(super) members: BTreeMap<NamespaceId, Member>,
    /// The members that have files, branches before their sources.
    pub(super) present: Vec<(NamespaceId, Presence)>,
    /// The name of the request and its alias, each with the incarnations of its earlier tenants.
    own_names: BTreeMap<NamespaceName, BTreeSet<NamespaceId>>,
    markers: BTreeMap<NamespaceName, Vec<ErasureMarker>>,
    pub(super) locations: Locations,
}

impl Family {
    /// Finds the family of a namespace, itself included. With `stops_forks`, it removes the relatives that have no name yet, which pin
    /// files although no request can reach them. Errors: `Unavailable`, `Corrupted`.
    pub(super) async fn find(
        catalog: &Catalog,
        namespace: &Arc<Namespace>,
        request: &Erase,
        earlier_targets: &BTreeSet<NamespaceName>,
        stops_forks: bool,
    ) -> Result<Self> {
        let locations = Locations::open(&catalog.shared, &namespace.name, request).await?;
        let mut discovery = Discovery::new(catalog);
        discovery
            .names
            .insert(namespace.id(), namespace.name.clone());
        // Before and after the live names, since a namespace may be deleted or undeleted meanwhile.
        let mut dropped = catalog.dropped_ids().await?;
        discovery.visit_live_names().await?;
        dropped.extend(catalog.dropped_ids().await?);
        let markers = list_markers(catalog).await?;
        let mut own_names = BTreeMap::new();
        for name in request.alias.iter().chain([&namespace.name]) {
            own_names.insert(name.clone(), catalog.retired_incarnations(name).await?);
        }
        let names = (locations.names.iter().chain(markers.keys())).chain(own_names.keys());
        let names = names.chain(earlier_targets);
        discovery.visit_names(names.cloned().collect()).await?;
        discovery.visit(dropped.iter().copied().collect()).await?;
        discovery.add_restores(&markers).await?;
        let members = discovery
            .members(
                namespace.id(),
                request,
                &own_names,
                earlier_targets,
                &markers,
            )
            .await?;
        let mut present = vec![(namespace.id(), Presence::Open(Arc::clone(namespace)))];
        let others = (members.iter()).filter(|(id, _)| **id != namespace.id());
        let mut live_ids = BTreeSet::new();
        let mut retired = BTreeSet::new();
        for name in BTreeSet::from_iter(members.values().map(|member| &member.name)) {
            live_ids.extend(bound_id(catalog, name).await?);
            retired.extend(catalog.retired_incarnations(name).await?);
        }
        // A deletion writes its marker before it frees the name.
        dropped.extend(catalog.dropped_ids().await?);
        for (&id, member) in others {
            let is_live = live_ids.contains(&id);
            if is_live || dropped.contains(&id) {
                let presence = match open_member(catalog, id, member, stops_forks).await {
                    Err(error) if error.code() == Code::EncryptionKeyUnavailable => {
                        Some(Presence::Locked { is_live })
                    }
                    presence => presence?,
                };
                present.extend(presence.map(|presence| (id, presence)));
            }
        }
        present.sort_by_key(|(id, _)| std::cmp::Reverse(discovery.lineage.depth(*id)));
        Ok(Self {
            own_id: namespace.id(),
            retired,
            reaped_lenders: discovery.reaped_lenders(&members, &dropped).await?,
            lineage: discovery.lineage,
            members,
            present,
            own_names,
            markers,
            locations,
        })
    }

    /// The members that can be opened, branches before their sources.
    pub(super) fn namespaces(&self) -> impl Iterator<Item = &Arc<Namespace>> {
        self.present
            .iter()
            .filter_map(|(_, presence)| match presence {
                Presence::Open(namespace) => Some(namespace),
                Presence::Locked { .. } | Presence::Unnamed => None,
            })
    }

    /// The relation of an incarnation of `name`; `None` for a stranger. A backup may come from another bucket, and so from no member.
    pub(super) fn kinship(&self, id: NamespaceId, name: &NamespaceName) -> Option<Kinship> {
        if let Some(member) = self.members.get(&id) {
            return Some(member.kinship);
        }
        self.own_names
            .get(name)?
            .is_empty()
            .then_some(Kinship::Bystander)
    }

    /// The names under which members may have backups: the namespace's own, then those of members with files, then the others.
    pub(super) fn names(&self) -> Vec<&NamespaceName> {
        let present = self.present.iter().map(|(id, _)| id);
        let present =
            ([&self.own_id].into_iter().chain(present)).filter_map(|id| self.members.get(id));
        let names = (present.chain(self.members.values())).map(|member| &member.name);
        let mut seen_names = BTreeSet::new();
        (names.chain(self.own_names.keys()))
            .filter(|name| seen_names.insert(*name))
            .collect()
    }

    pub(super) fn is_live(&self, id: NamespaceId) -> bool {
        let mut namespaces = self.namespaces();
        namespaces.any(|member| member.id() == id && member.view().state.life == Lifecycle::Live)
    }

    /// The suspicions on the documents of the deleted ancestors of an incarnation, which it may have inherited.
    pub(super) fn inherited_suspicions(&self, id: NamespaceId) -> Vec<(&NamespaceName, Suspicion)> {
        let mut suspicions = Vec::new();
        for ancestor in self.lineage.ancestors(id) {
            if !self.is_live(ancestor) {
                suspicions.extend(self.suspicions_on_documents(ancestor));
            }
        }
        suspicions
    }

    /// The suspicions on the documents of a member, each with the name that its marker is stored under.
    pub(super) fn suspicions_on_documents(
        &self,
        id: NamespaceId,
    ) -> Vec<(&NamespaceName, Suspicion)> {
        let Some(Member { name, .. }) = self.members.get(&id) else {
            return Vec::new();
        };
        let suspicion = |marker: &ErasureMarker| match *marker {
            ErasureMarker::Suspicion(found) if found.origin == id && found.is_of_namespace() => {
                Some((name, found))
            }
            _ => None,
        };
        self.markers_of(name).iter().filter_map(suspicion).collect()
    }

    pub(super) fn markers_of(&self, name: &NamespaceName) -> &[ErasureMarker] {
        self.markers.get(name).map_or(&[], Vec::as_slice)
    }
}

async fn list_markers(catalog: &Catalog) -> Result<BTreeMap<NamespaceName, Vec<ErasureMarker>>> {
    let mut markers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for object in catalog.shared.bucket.list(ERASURES, None, None).await? {
        if let Some((name, marker)) = ErasureMarker::parse(&object.key) {
            markers.entry(name).or_default().push(marker);
        }
    }
    Ok(markers)
}

/// Opens a member that is live or awaits the reaper; `None` for a fork that this request stops, or would.
async fn open_member(
    catalog: &Catalog,
    id: NamespaceId,
    member: &Member,
    stops_forks: bool,
) -> Result<Option<Presence>> {
    let mut namespace = open(catalog, id, &member.name).await?;
    if namespace.is_none() {
        if !matches!(member.kinship, Kinship::Lineage | Kinship::Namesake) {
            return Ok(Some(Presence::Unnamed));
        }
        if stops_forks {
            catalog.erase_unnamed(&member.name, id).await?;
            namespace = open(catalog, id, &member.name).await?;
        }
    }
    Ok(namespace.map(Presence::Open))
}

/// Opens an incarnation, live or dropped; `None` for a fork that has not got as far as its name.
async fn open(
    catalog: &Catalog,
    id: NamespaceId,
    name: &NamespaceName,
) -> Result<Option<Arc<Namespace>>> {
    // The name may now belong to a stranger that cannot be opened.
    if bound_id(catalog, name).await? == Some(id) {
        match catalog.open_live(name).await {
            Ok(namespace) if namespace.id() == id => return Ok(Some(namespace)),
            Err(error) if error.code() != Code::NamespaceNotFound => return Err(error),
            _ => {}
        }
    }
    if catalog.is_unborn(name, id).await? {
        return Ok(None);
    }
    let namespace = catalog.open_incarnation(name, id, 0).await?;
    Ok((namespace.view().state.life != Lifecycle::Live).then_some(namespace))
}
