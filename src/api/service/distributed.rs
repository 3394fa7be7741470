//! The steps of a tenant's distributed load. They trust the segments that they are given, so all need [`Action::Manage`].

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::engine::{LoadIndexing, LoadJob, Segment, TaskOutput, TreeTask};
use crate::import::{self, ImportOptions, Upload};
use crate::types::write::WriteOutcome;

impl Tenant {
    /// Gives the namespace the schema of a sample of the rows, and begins a load.
    pub fn begin_load(&self, options: ImportOptions, sample: Upload) -> Call<'_, LoadJob> {
        self.perform(Action::Manage, import::begin_load(self, options, sample))
    }

    /// Writes rows as segments, which stay invisible until the load's commit.
    pub fn write_segments<'a>(
        &'a self,
        job: &'a LoadJob,
        options: ImportOptions,
        upload: Upload,
    ) -> Call<'a, Vec<Segment>> {
        self.perform(
            Action::Manage,
            import::write_segments(self, job, options, upload),
        )
    }

    /// Builds the vector indexes of some segments, and returns the segments that list them.
    pub fn index_load<'a>(
        &'a self,
        job: &'a LoadJob,
        segments: Vec<Segment>,
    ) -> Call<'a, Vec<Segment>> {
        self.perform(
            Action::Manage,
            self.engine().loads().index(self.name(), job, segments),
        )
    }

    /// Takes one step towards the vector indexes of all segments, as [`advance_index`](crate::engine::DistributedLoads::advance_index).
    pub fn advance_load_index<'a>(
        &'a self,
        job: &'a LoadJob,
        indexing: LoadIndexing,
    ) -> Call<'a, LoadIndexing> {
        self.perform(
            Action::Manage,
            self.engine()
                .loads()
                .advance_index(self.name(), job, indexing),
        )
    }

    /// Runs a task of such a step.
    pub fn run_load_index_task<'a>(
        &'a self,
        job: &'a LoadJob,
        task: &'a TreeTask,
    ) -> Call<'a, TaskOutput> {
        self.perform(
            Action::Manage,
            self.engine().loads().run_index_task(self.name(), job, task),
        )
    }

    /// Publishes segments in one commit.
    pub fn commit_load<'a>(
        &'a self,
        job: &'a LoadJob,
        segments: Vec<Segment>,
    ) -> Call<'a, WriteOutcome> {
        self.perform(
            Action::Manage,
            self.engine().loads().commit(self.name(), job, segments),
        )
    }

    /// Ends a load without publishing it.
    pub fn abort_load<'a>(&'a self, job: &'a LoadJob) -> Call<'a, ()> {
        self.perform(
            Action::Manage,
            self.engine().loads().abort(self.name(), job),
        )
    }
}
