//! A distributed load beside a writer, a flush, a merge, the expiry of its claim and garbage collection.
//!
//! The log is the real state machine, and an append is one step. Each actor runs a fixed program and may stall between any two steps.
//! The loader may also die there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use elacsym_core::lsm::entry::{ClaimKind, Id16, WriteEntry};
use elacsym_core::lsm::{
    BitmapLocation, DeletionUpdate, Deletions, Entry, Load, MergeInput, Rotation, Segment, State,
};
use elacsym_core::types::{ObjectRef, WalSeq};
use stateright::{Model, Property};

use crate::branches::{apply_next, one_row_segment};
use crate::{Exploration, ProtocolModel, explore};

/// A rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    EntryHasNoRows,
    RowsOfTheEntryStayLiveInSegments,
    RepeatedIdsStayLive,
    OlderRowsStayLive,
    EntryOutlivesItsSlot,
    LoadOutlivesItsClaim,
    CollectorIgnoresClaims,
    ClaimNeverExpires,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Actor {
    Loader,
    /// Ends the loader without a trace.
    Killer,
    Writer,
    Flusher,
    Merger,
    /// Takes the load's claim for expired, though the loader may only be slow.
    Revoker,
    Collector,
    /// The passes of garbage collection after all others have ended.
    Sweeper,
}

/// The actors that change documents, and those that decide on files.
const DOCUMENTS: &[Actor] = &[Actor::Loader, Actor::Writer, Actor::Flusher, Actor::Merger];
const FILES: &[Actor] = &[
    Actor::Loader,
    Actor::Killer,
    Actor::Merger,
    Actor::Revoker,
    Actor::Collector,
    Actor::Sweeper,
];

/// Ids with their versions.
type Rows = BTreeMap<u8, char>;
/// New versions of ids; `None` deletes.
type Edits = BTreeMap<u8, Option<char>>;
/// A set of ids, as bits.
type Ids = u8;

const FIRST_ROWS: [(u8, char); 2] = [(0, 'a'), (3, 'a')];
/// The rows of the load's two tasks. The first id is also in an older segment, the last one is repeated.
const TASKS: [&[(u8, char)]; 2] = [&[(0, 'x'), (1, 'x'), (2, 'x')], &[(2, 'y')]];
const WRITES: [&[(u8, Option<char>)]; 2] = [&[(1, Some('b'))], &[(0, None), (2, Some('c'))]];

const DONE: u8 = u8::MAX;
const LOST_FILE: &str = "the state refers to a deleted file";
const LIVE_TWICE: &str = "an id is live in two segments, which no merge accepts";
const NO_SERIAL_ORDER: &str = "the documents are not those of the commits in order";
const GARBAGE_LEFT: &str = "a file is never collected";

/// The memory of an actor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Memory {
    step: u8,
    claim: WalSeq,
    /// The segments of the state that ends with its claim.
    inputs: Vec<Segment>,
    outputs: Vec<Segment>,
    /// A commit with its rows, and the position that it was derived from.
    commit: Option<(Entry, Edits, WalSeq)>,
    garbage: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    state: State,
    /// The rows of the log's entries.
    writes: BTreeMap<WalSeq, Edits>,
    /// The claim and the rows of each file in the store.
    files: BTreeMap<String, (WalSeq, Rows)>,
    /// The result of all commits in order, with the load as an upsert.
    expected: Rows,
    actors: BTreeMap<Actor, Memory>,
}

fn ids_of<T>(rows: &BTreeMap<u8, T>) -> Ids {
    rows.keys().fold(0, |ids, id| ids | 1 << id)
}

fn deleted_ids(segment: &Segment) -> Ids {
    match &segment.deletions.bitmap {
        BitmapLocation::Inline(ids) => ids.parse().expect("a number"),
        _ => 0,
    }
}

fn deletions_of(ids: Ids) -> Deletions {
    Deletions {
        generation: 1,
        rows: ids.count_ones().into(),
        bitmap: BitmapLocation::Inline(ids.to_string()),
    }
}

fn write_entry(load: Option<Load>) -> Entry {
    Entry::Write(WriteEntry {
        positions: Default::default(),
        batch: Id16(0),
        keyed: Vec::new(),
        schema: None,
        authors: Vec::new(),
        load: load.map(Box::new),
    })
}

impl World {
    /// Starts with one segment.
    fn new(actors: &[Actor]) -> Self {
        let memories = actors.iter().map(|actor| (*actor, Memory::default()));
        let mut world = Self {
            state: State::initial(Rotation::default()),
            writes: BTreeMap::new(),
            files: BTreeMap::new(),
            expected: FIRST_ROWS.into(),
            actors: memories.collect(),
        };
        world.append(&Entry::Init {
            created_at_ms: 0,
            rotation: None,
        });
        let claim = world.claim(ClaimKind::Flush, &[]);
        let segments = vec![world.upload(claim, 0, FIRST_ROWS.into())];
        world.append(&Entry::Flush {
            claim,
            base: WalSeq(0),
            up_to: claim,
            segments,
            deletions: Vec::new(),
        });
        world
    }

    fn append(&mut self, entry: &Entry) -> bool {
        apply_next(&mut self.state, entry)
    }

    fn claim(&mut self, claim: ClaimKind, inputs: &[Segment]) -> WalSeq {
        let inputs = inputs.iter().map(|segment| segment.id).collect();
        assert!(self.append(&Entry::Claim { claim, inputs }));
        self.state.seq
    }

    fn upload(&mut self, claim: WalSeq, n: u32, rows: Rows) -> Segment {
        let path = format!("{claim}/{n}");
        let file = ObjectRef {
            path: path.clone(),
            bytes: 1,
            hash: 0,
        };
        let mut segment = one_row_segment(claim, file);
        (segment.id.n, segment.rows) = (n, rows.len() as u64);
        self.files.insert(path, (claim, rows));
        segment
    }

    fn segments(&self) -> Vec<Segment> {
        let segments = self.state.segments.iter();
        segments.map(|segment| Segment::clone(segment)).collect()
    }

    /// The rows of a segment without its committed deletions.
    fn live_rows(&self, segment: &Segment) -> Rows {
        let file = self.files.get(&segment.parquet.path);
        let mut rows = file.map(|(_, rows)| rows.clone()).unwrap_or_default();
        rows.retain(|id, _| deleted_ids(segment) >> id & 1 == 0);
        rows
    }

    /// The last edit of each id in the tail, up to a position.
    fn tail(&self, up_to: WalSeq) -> Edits {
        let writes = self.writes.range(..=up_to);
        let unflushed = writes.filter(|(seq, _)| **seq > self.state.flushed_seq);
        unflushed.flat_map(|(_, edits)| edits.clone()).collect()
    }

    /// The updates that delete `ids` from `segments`.
    fn deletions(&self, segments: &[Segment], ids: Ids) -> Vec<DeletionUpdate> {
        let update = |segment: &Segment| {
            let newly_deleted = ids_of(&self.live_rows(segment)) & ids;
            let Deletions { rows, bitmap, .. } = deletions_of(deleted_ids(segment) | newly_deleted);
            (newly_deleted != 0).then_some(DeletionUpdate {
                segment: segment.id,
                base: segment.deletions.generation,
                rows,
                bitmap,
            })
        };
        segments.iter().filter_map(update).collect()
    }

    fn write(&mut self, edits: Edits) {
        self.append(&write_entry(None));
        apply(&mut self.expected, &edits);
        self.writes.insert(self.state.seq, edits);
    }

    fn begin_flush(&mut self, own: &mut Memory) {
        (own.claim, own.inputs) = (self.claim(ClaimKind::Flush, &[]), self.segments());
        let mut rows = Rows::new();
        apply(&mut rows, &self.tail(own.claim));
        own.outputs = vec![self.upload(own.claim, 0, rows)];
    }

    /// Tries the deletions that it found at its claim, and rebases them only if that commit has no effect.
    fn commit_flush(&mut self, own: &Memory) {
        let touched_ids = ids_of(&self.tail(own.claim));
        let is_committed = [own.inputs.clone(), self.segments()].iter().any(|known| {
            self.append(&Entry::Flush {
                claim: own.claim,
                base: self.state.flushed_seq,
                up_to: own.claim,
                segments: own.outputs.clone(),
                deletions: self.deletions(known, touched_ids),
            })
        });
        assert!(is_committed, "a rebased flush applies");
    }

    fn begin_merge(&mut self, own: &mut Memory) {
        own.inputs = self.segments();
        own.claim = self.claim(ClaimKind::Compact, &own.inputs);
        let rows = own.inputs.iter().flat_map(|input| self.live_rows(input));
        own.outputs = vec![self.upload(own.claim, 0, rows.collect())];
    }

    fn commit_merge(&mut self, own: &Memory) {
        let (mut inputs, mut outputs, mut newly_deleted) = (Vec::new(), own.outputs.clone(), 0);
        for input in &own.inputs {
            let current = self.state.segment(input.id).expect("claimed");
            newly_deleted |= deleted_ids(current) & !deleted_ids(input);
            inputs.push(MergeInput {
                segment: input.id,
                generation: current.deletions.generation,
            });
        }
        outputs[0].deletions = deletions_of(newly_deleted);
        let is_committed = self.append(&Entry::Compact {
            claim: own.claim,
            inputs,
            outputs,
        });
        assert!(is_committed, "a rebased merge applies");
    }

    /// Aborts the load's claim if it has files, from whose age the collector tells its expiry.
    fn expire_claim(&mut self) {
        let mut claims = self.files.values().map(|(claim, _)| *claim);
        if let Some(claim) = claims.find(|claim| self.state.is_loading(*claim)) {
            self.append(&Entry::Abort { claim });
        }
    }

    fn unreferenced_files(&self, spares_claimed: bool) -> BTreeSet<String> {
        let files = self.files.iter().filter(|(path, (claim, _))| {
            !(spares_claimed && self.state.claims.contains_key(claim))
                && self.state.objects().all(|object| object.path != **path)
        });
        files.map(|(path, _)| path.clone()).collect()
    }

    fn is_done(&self, actor: Actor) -> bool {
        self.actors.get(&actor).is_some_and(|own| own.step == DONE)
    }

    fn violation(&self) -> Option<&'static str> {
        let mut documents = Rows::new();
        for segment in &self.state.segments {
            if !self.files.contains_key(&segment.parquet.path) {
                return Some(LOST_FILE);
            }
            let rows = self.live_rows(segment);
            if ids_of(&rows) & ids_of(&documents) != 0 {
                return Some(LIVE_TWICE);
            }
            documents.extend(rows);
        }
        apply(&mut documents, &self.tail(self.state.seq));
        if documents != self.expected {
            return Some(NO_SERIAL_ORDER);
        }
        let has_garbage = || !self.unreferenced_files(false).is_empty();
        (self.is_done(Actor::Sweeper) && has_garbage()).then_some(GARBAGE_LEFT)
    }
}

fn apply(rows: &mut Rows, edits: &Edits) {
    for (id, version) in edits {
        match version {
            Some(version) => rows.insert(*id, *version),
            None => rows.remove(id),
        };
    }
}

fn rows_of(tasks: &[&[(u8, char)]]) -> Rows {
    tasks.concat().into_iter().collect()
}

struct System {
    actors: &'static [Actor],
    mutation: Option<Mutation>,
}

impl System {
    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Runs one step of an actor. Returns its next one.
    fn step(&self, world: &mut World, actor: Actor, own: &mut Memory) -> u8 {
        match (actor, own.step) {
            (Actor::Loader, _) => return self.load(world, own),
            (Actor::Killer, _) => drop(world.actors.insert(Actor::Loader, finished())),
            (Actor::Writer, n) => {
                world.write(WRITES[usize::from(n)].iter().copied().collect());
                return if n == 0 { 1 } else { DONE };
            }
            (Actor::Flusher, 0) => world.begin_flush(own),
            (Actor::Flusher, _) => world.commit_flush(own),
            (Actor::Merger, 0) => world.begin_merge(own),
            (Actor::Merger, _) => world.commit_merge(own),
            (Actor::Revoker | Actor::Sweeper, _) if self.has(Mutation::ClaimNeverExpires) => {}
            (Actor::Revoker, _) => world.expire_claim(),
            (Actor::Collector, 0) => {
                own.garbage = world.unreferenced_files(!self.has(Mutation::CollectorIgnoresClaims));
            }
            (Actor::Collector, _) => world.files.retain(|path, _| !own.garbage.contains(path)),
            (Actor::Sweeper, _) => world.expire_claim(),
        }
        if actor == Actor::Sweeper {
            let garbage = world.unreferenced_files(true);
            world.files.retain(|path, _| !garbage.contains(path));
        }
        match (actor, own.step) {
            (Actor::Flusher | Actor::Merger | Actor::Collector, 0) => 1,
            _ => DONE,
        }
    }

    fn load(&self, world: &mut World, own: &mut Memory) -> u8 {
        match own.step {
            0 => own.claim = world.claim(ClaimKind::Write, &[]),
            1 => {
                // The first attempt of a task, whose result never reaches the driver.
                world.upload(own.claim, 9, rows_of(&TASKS[..1]));
                own.outputs = vec![world.upload(own.claim, 0, rows_of(&TASKS[..1]))];
            }
            2 => {
                let segment = world.upload(own.claim, 1, rows_of(&TASKS[1..]));
                own.outputs.push(segment);
            }
            3 => {
                if !world.state.is_loading(own.claim) && self.has(Mutation::LoadOutlivesItsClaim) {
                    own.claim = world.claim(ClaimKind::Write, &[]);
                }
                own.commit = Some(self.derive_commit(world, own));
            }
            _ => {
                let (entry, edits, seq) = own.commit.take().expect("derived");
                if seq != world.state.seq && !self.has(Mutation::EntryOutlivesItsSlot) {
                    return 3;
                }
                // Sent even if the claim has ended: the log must refuse it.
                if world.append(&entry) {
                    world.writes.insert(world.state.seq, edits);
                    world.expected.extend(rows_of(&TASKS));
                }
                return DONE;
            }
        }
        own.step + 1
    }

    fn derive_commit(&self, world: &World, own: &Memory) -> (Entry, Edits, WalSeq) {
        let unless = |mutation, ids: Ids| if self.has(mutation) { 0 } else { ids };
        let (loaded_rows, seq) = (rows_of(&TASKS), world.state.seq);
        let touched_ids = unless(Mutation::EntryHasNoRows, ids_of(&world.tail(seq)));
        let rows = loaded_rows
            .iter()
            .filter(|(id, _)| touched_ids >> *id & 1 == 1);
        let edits: Edits = rows.map(|(id, version)| (*id, Some(*version))).collect();
        let mut segments = own.outputs.clone();
        for (n, segment) in segments.iter_mut().enumerate() {
            let later_ids = ids_of(&rows_of(&TASKS[n + 1..]));
            let replaced_ids = unless(Mutation::RepeatedIdsStayLive, later_ids)
                | unless(Mutation::RowsOfTheEntryStayLiveInSegments, touched_ids);
            segment.id.claim = own.claim;
            segment.deletions = deletions_of(ids_of(&rows_of(&TASKS[n..=n])) & replaced_ids);
        }
        let replaced_ids = unless(Mutation::OlderRowsStayLive, ids_of(&loaded_rows));
        let load = Load {
            claim: own.claim,
            segments,
            deletions: world.deletions(&world.segments(), replaced_ids),
        };
        (write_entry(Some(load)), edits, seq)
    }
}

fn finished() -> Memory {
    Memory {
        step: DONE,
        ..Memory::default()
    }
}

impl Model for System {
    type State = World;
    type Action = Actor;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self.actors)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Actor>) {
        if world.violation().is_some() {
            return;
        }
        let running = self.actors.iter().filter(|actor| !world.is_done(**actor));
        let n_running = running.clone().count();
        actions.extend(running.filter(|actor| match actor {
            Actor::Flusher => !world.writes.values().all(Edits::is_empty),
            Actor::Sweeper => n_running == 1,
            _ => true,
        }));
    }

    fn next_state(&self, last: &World, actor: Actor) -> Option<World> {
        let (mut world, mut own) = (last.clone(), last.actors[&actor].clone());
        own.step = self.step(&mut world, actor, &mut own);
        let own = if own.step == DONE { finished() } else { own };
        world.actors.insert(actor, own);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("safe", |_, world: &World| world.violation().is_none()),
            Property::sometimes("everything is done and acknowledged", |_, world: &World| {
                world.state.loaded_at.is_some() && world.actors.values().all(|own| own.step == DONE)
            }),
        ]
    }
}

impl ProtocolModel for System {
    fn violation(world: &World) -> Option<&'static str> {
        world.violation()
    }

    fn tell(world: &World, actor: &Actor) -> String {
        format!("{actor:?}, step {}", world.actors[actor].step)
    }
}

fn explore_all(actors: &'static [Actor], mutation: Option<Mutation>) -> Exploration {
    let system = System { actors, mutation };
    explore(system, 5_000_000, Duration::from_secs(600))
}

#[test]
fn distributed_load_is_an_upsert_at_its_slot_and_loses_or_leaks_no_file() {
    for actors in [DOCUMENTS, FILES] {
        let exploration = explore_all(actors, None);
        println!("{actors:?}: {} states", exploration.states);
        assert_eq!(exploration.violation, None);
        assert!(exploration.completes);
    }
}

#[test]
fn every_mutation_of_the_rules_for_distributed_loads_is_caught() {
    for (mutation, actors, expected) in [
        (Mutation::EntryHasNoRows, DOCUMENTS, NO_SERIAL_ORDER),
        (
            Mutation::RowsOfTheEntryStayLiveInSegments,
            DOCUMENTS,
            LIVE_TWICE,
        ),
        (Mutation::RepeatedIdsStayLive, DOCUMENTS, LIVE_TWICE),
        (Mutation::OlderRowsStayLive, DOCUMENTS, LIVE_TWICE),
        (Mutation::EntryOutlivesItsSlot, DOCUMENTS, NO_SERIAL_ORDER),
        (Mutation::LoadOutlivesItsClaim, FILES, LOST_FILE),
        (Mutation::CollectorIgnoresClaims, FILES, LOST_FILE),
        (Mutation::ClaimNeverExpires, FILES, GARBAGE_LEFT),
    ] {
        let violation = explore_all(actors, Some(mutation)).violation;
        let found = violation.as_deref().and_then(|trace| trace.lines().next());
        assert_eq!(found, Some(expected), "{mutation:?}: {violation:?}");
    }
}
