//! The pages of a tree: where each is stored, and how it is loaded.

use std::ops::Range;
use std::sync::atomic::Ordering;

use super::branch::{Branch, BranchTotals};
use super::group::{Group, page_bytes};
use super::partition::{head_bytes, read_entries};
use super::{PagedBranch, PlacedGroup, Tree};
use crate::error::Result;
use crate::leaves::bytes::{Reader, corrupted};

/// A node of a tree that is read by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Page {
    /// The means of up to 64 groups, and the places of their pages.
    Branch(u32),
    /// The centroids of 64 leaves, and the places of those leaves.
    Group(u32),
}

/// The place of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageLocation {
    /// The partition that has it.
    pub partition: usize,
    /// The bytes among those of that partition.
    pub range: Range<u64>,
    /// The checksum that it was encoded with.
    pub checksum: u32,
}

/// A group within its loaded branch.
struct GroupPlace<'a> {
    branch: &'a PagedBranch,
    page: &'a Branch,
    position: usize,
    /// The totals of the branch's earlier groups.
    before: BranchTotals,
}

impl GroupPlace<'_> {
    fn first_block(&self) -> u64 {
        self.branch.first_block + u64::from(self.before.n_blocks)
    }
}

impl Tree {
    /// The pages of all branches.
    pub fn branch_pages(&self) -> impl Iterator<Item = Page> + use<> {
        (0..self.branches.len() as u32).map(Page::Branch)
    }

    /// The pages of all groups.
    pub fn group_pages(&self) -> impl Iterator<Item = Page> + use<> {
        (0..self.groups()).map(Page::Group)
    }

    /// Whether a page is loaded.
    ///
    /// # Panics
    /// If there is no such page.
    #[inline]
    pub fn is_loaded(&self, page: Page) -> bool {
        match page {
            Page::Branch(number) => self.branches[number as usize].page.get().is_some(),
            Page::Group(number) => self.groups[number as usize].get().is_some(),
        }
    }

    /// Locates the next pages to load so as to have all `wanted` ones, in their order of storage. A group whose branch is not loaded
    /// cannot be located yet, so that branch takes its place.
    ///
    /// # Panics
    /// If there is no such page.
    pub fn locate_missing(&self, wanted: &[Page]) -> Vec<(Page, PageLocation)> {
        let loadable = |page: Page| match page {
            Page::Group(group) if !self.is_loaded(Page::Branch(self.branch_of(group))) => {
                Page::Branch(self.branch_of(group))
            }
            _ => page,
        };
        let missing = wanted.iter().copied().filter(|page| !self.is_loaded(*page));
        let located = missing.map(loadable).map(|page| (page, self.locate(page)));
        let mut located: Vec<(Page, PageLocation)> = located.collect();
        located.sort_by_key(|(page, location)| (location.partition, *page));
        located.dedup();
        located
    }

    fn locate(&self, page: Page) -> PageLocation {
        let dims = self.space.padded_dims();
        match page {
            Page::Branch(number) => {
                let branch = &self.branches[number as usize];
                let end = branch.groups_before + branch.totals.n_groups;
                PageLocation {
                    partition: branch.partition,
                    range: head_bytes(dims, branch.groups_before)..head_bytes(dims, end),
                    checksum: branch.checksum,
                }
            }
            Page::Group(number) => {
                let place = self.place_of(number);
                let entry = place.page.groups[place.position];
                let start = place.branch.first_page_offset + u64::from(place.before.page_bytes);
                PageLocation {
                    partition: place.branch.partition,
                    range: start..start + page_bytes(dims, entry.bits) as u64,
                    checksum: entry.checksum,
                }
            }
        }
    }

    /// Decodes and keeps a page that [`Self::locate_missing`] has named, and whose checksum the caller has verified.
    ///
    /// Errors: `Corrupted`.
    pub fn load(&self, page: Page, bytes: &[u8]) -> Result<()> {
        let is_new = match page {
            Page::Branch(number) => {
                let branch = self.decode_branch(number as usize, bytes)?;
                self.branches[number as usize].page.set(branch).is_ok()
            }
            Page::Group(number) => {
                let place = self.place_of(number);
                let group = Group::decode(
                    self.space.padded_dims(),
                    place.page.groups[place.position],
                    place.page.mean_code(place.position),
                    bytes,
                )?;
                self.keep_group(number, group)
            }
        };
        if is_new {
            self.memory_bytes
                .fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Loads all pages of a partition from its bytes, which the caller has verified. Errors: `Corrupted`.
    pub fn load_partition(&self, partition: usize, bytes: &[u8]) -> Result<()> {
        let branches = (0..).zip(&self.branches);
        for (number, branch) in branches.filter(|(_, branch)| branch.partition == partition) {
            let groups = branch.first_group..branch.first_group + branch.totals.n_groups;
            let pages = [Page::Branch(number)]
                .into_iter()
                .chain(groups.map(Page::Group));
            for page in pages.filter(|page| !self.is_loaded(*page)) {
                let range = self.locate(page).range;
                let page_bytes = bytes.get(range.start as usize..range.end as usize);
                self.load(page, page_bytes.unwrap_or_default())?;
            }
        }
        Ok(())
    }

    /// The range of a group's leaves in the bytes of all leaves.
    ///
    /// # Panics
    /// If there is no such group, or its branch is not loaded.
    pub fn group_range(&self, group: u32) -> Range<u64> {
        let place = self.place_of(group);
        let n_blocks = u64::from(place.page.groups[place.position].n_blocks);
        self.bytes_of(place.first_block()..place.first_block() + n_blocks)
    }

    /// Keeps a group whose branch is loaded. Returns whether the group was missing.
    pub(super) fn keep_group(&self, number: u32, group: Group) -> bool {
        let first_block = self.place_of(number).first_block();
        let placed = Box::new(PlacedGroup { group, first_block });
        self.groups[number as usize].set(placed).is_ok()
    }

    fn decode_branch(&self, number: usize, bytes: &[u8]) -> Result<Branch> {
        let dims = self.space.padded_dims();
        let totals = self.branches[number].totals;
        let mut reader = Reader(bytes);
        let branch = Branch::new(dims, &read_entries(dims, totals.n_groups, &mut reader)?);
        reader.finish()?;
        match branch.totals() {
            found if found == totals => Ok(branch.with_scan_block(self.branch_mean(number).0)),
            found => Err(corrupted(format!(
                "a branch of {totals:?}, found {found:?}"
            ))),
        }
    }

    fn branch_of(&self, group: u32) -> u32 {
        let is_not_after = |branch: &PagedBranch| branch.first_group <= group;
        self.branches.partition_point(is_not_after) as u32 - 1
    }

    fn place_of(&self, group: u32) -> GroupPlace<'_> {
        let number = self.branch_of(group) as usize;
        let branch = &self.branches[number];
        let page = self.loaded_branch(number);
        let position = (group - branch.first_group) as usize;
        GroupPlace {
            branch,
            page,
            position,
            before: BranchTotals::of(self.space.padded_dims(), &page.groups[..position]),
        }
    }
}
