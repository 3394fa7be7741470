//! A proximity graph over centroids (Vamana: Subramanya et al. 2019), so that a query ranks hundreds of them instead of all.
//!
//! A walk from fixed entry points gets stuck among the wide clusters near the mean and misses small, remote clumps. It therefore
//! starts with a scan of the 1-bit codes of *landmarks*, of which every node has one nearby.
//!
//! Distances are estimated from 8-bit codes around the origin of the space. The graph is built in memory and never stored.

use crate::clustering::cutoff::{Cutoff, SortKey, partition};
use crate::clustering::kmeans::chosen_rows;
use crate::clustering::rng::SplitMix64;
use crate::kernel;
use crate::kernel::ones;
use crate::rabitq::{BLOCK_ROWS, CodeQuery, RowCodeBits, Space, encode_cluster, scan_bytes};

/// Maximum out-degree.
const DEGREE: usize = 32;
/// Out-degree after pruning; the remainder is reserved for reverse edges.
const DEGREE_PRUNED: usize = 24;
/// Beam width of the search for a new node's neighbours.
const BUILD_BEAM: usize = 48;
/// Beam width of the repair pass, which adds an edge to each node it misses.
const REPAIR_BEAM: usize = 4;
/// Beam width with which every node must be reachable.
const CHECK_BEAM: usize = 24;
/// Vamana's alpha, for squared distances: an edge is dropped where a neighbour is this many times nearer to its end.
const ALPHA: f32 = 1.2;
/// Number of random entry points.
const ENTRIES: usize = 16;
/// Nearest nodes that a landmark covers; about one node in six becomes a landmark.
const LANDMARK_COVER: usize = 24;
/// Error bound of a landmark's estimated distance, in standard deviations.
const LANDMARK_DEVIATIONS: f32 = 0.5;
/// Landmarks that are prefetched before any of them is visited.
const LANDMARKS_AT_ONCE: usize = 4;
/// Maximum number of entry points, including unreachable nodes.
const ENTRIES_MAX: usize = 256;

/// The neighbours of a node, padded with the node itself.
#[derive(Debug, Clone, Copy)]
#[repr(align(64))]
struct Edges([u32; DEGREE]);

/// A proximity graph whose node numbers are centroid numbers.
#[derive(Debug)]
pub(super) struct Graph {
    edges: Vec<Edges>,
    codes: Vec<u8>,
    code_bytes: usize,
    /// Nodes at which every walk starts.
    entries: Vec<u32>,
    /// Nodes that cover the graph, and their scan codes.
    landmarks: Vec<u32>,
    landmark_codes: Vec<u8>,
}

impl Graph {
    /// Builds the graph of centroids, `[n, padded_dims]`; `None` if a search cannot reach many of them, as in clumps that are
    /// denser than the codes resolve.
    pub(super) fn build(space: &Space, centroids: &[f32]) -> Option<Self> {
        let dims = space.padded_dims();
        let (origin, mut codes) = (vec![0.0; dims], Vec::new());
        for block in centroids.chunks(BLOCK_ROWS * dims) {
            encode_cluster(
                space,
                &origin,
                block,
                RowCodeBits::Eight,
                &mut Vec::new(),
                &mut codes,
            );
        }
        let nodes = 0..(centroids.len() / dims) as u32;
        let graph = Self {
            edges: nodes.clone().map(|node| Edges([node; DEGREE])).collect(),
            codes,
            code_bytes: RowCodeBits::Eight.row_bytes(dims),
            entries: Vec::new(),
            landmarks: Vec::new(),
            landmark_codes: Vec::new(),
        };
        let mut builder = Builder {
            graph,
            centroids,
            dims,
        };
        // In random order, early nodes get the long edges that lead across the space.
        for node in SplitMix64::new(0).permutation(nodes.len()) {
            builder.insert(node);
        }
        let landmarks = builder.landmarks();
        let placed: Vec<f32> = chosen_rows(centroids, dims, &landmarks)
            .flatten()
            .copied()
            .collect();
        encode_cluster(
            space,
            &origin,
            &placed,
            RowCodeBits::Four,
            &mut builder.graph.landmark_codes,
            &mut Vec::new(),
        );
        builder.graph.landmarks = landmarks;
        nodes.clone().for_each(|node| builder.reconnect(node));
        for node in nodes {
            if builder.dead_end(node).is_some() {
                builder.graph.entries.push(node);
            }
            if builder.graph.entries.len() > ENTRIES_MAX {
                return None;
            }
        }
        Some(builder.graph)
    }

    #[inline]
    pub(super) fn code(&self, node: u32) -> &[u8] {
        &self.codes[node as usize * self.code_bytes..][..self.code_bytes]
    }

    pub(super) fn codes(&self) -> &[u8] {
        &self.codes
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let landmarks = self.landmark_codes.len() + size_of_val(&self.landmarks[..]);
        self.codes.len() + size_of_val(&self.edges[..]) + landmarks
    }
}

/// A beam search that can be resumed with a wider beam.
#[derive(Debug)]
pub(super) struct Walk {
    /// Squared distance of the query from the origin.
    norm_squared: f32,
    /// Nodes whose distance is known. A byte each, as a bitmap would create store dependencies between neighbours.
    visited: Vec<bool>,
    /// Visited nodes whose edges were followed.
    expanded: Vec<SortKey>,
    /// The other visited nodes.
    frontier: Vec<SortKey>,
}

impl Walk {
    pub(super) fn new(graph: &Graph, query: &CodeQuery) -> Self {
        let mut walk = Self {
            norm_squared: kernel::norm_squared(query.placed()),
            visited: vec![false; graph.edges.len()],
            expanded: Vec::with_capacity(4 * DEGREE),
            frontier: Vec::with_capacity(32 * DEGREE),
        };
        walk.visit(graph, query, &graph.entries);
        walk.visit_landmarks(graph, query);
        walk
    }

    /// Visits the landmarks whose scan codes promise a nearer node than any so far.
    fn visit_landmarks(&mut self, graph: &Graph, query: &CodeQuery) {
        let nearest = |nodes: &[SortKey]| {
            nodes
                .iter()
                .min()
                .map_or(f32::INFINITY, |node| node.distance())
        };
        let (mut threshold, mut queue) =
            (nearest(&self.frontier), Vec::with_capacity(2 * BLOCK_ROWS));
        let blocks = graph
            .landmark_codes
            .chunks_exact(scan_bytes(BLOCK_ROWS, query.placed().len()));
        for (block, landmarks) in blocks.zip(graph.landmarks.chunks(BLOCK_ROWS)) {
            let survivors =
                query.survivors_within(LANDMARK_DEVIATIONS, block, self.norm_squared, threshold);
            if queue.len() >= LANDMARKS_AT_ONCE {
                let known = self.frontier.len();
                self.visit(graph, query, &queue);
                queue.clear();
                threshold = threshold.min(nearest(&self.frontier[known..]));
            }
            for node in ones(survivors).filter_map(|at| landmarks.get(at)) {
                kernel::prefetch(graph.code(*node));
                queue.push(*node);
            }
        }
        self.visit(graph, query, &queue);
    }

    /// Counts the visited nodes below `limit`.
    pub(super) fn count_below(&self, limit: f32) -> usize {
        let visited = self.expanded.iter().chain(&self.frontier);
        visited.filter(|node| node.distance() < limit).count()
    }

    /// Expands the `beam` nearest nodes below `limit`, and returns all that were expanded, nearest first.
    pub(super) fn nearest(
        &mut self,
        graph: &Graph,
        query: &CodeQuery,
        beam: usize,
        limit: f32,
    ) -> &[SortKey] {
        let mut queue = Vec::with_capacity(4 * DEGREE);
        let (mut bound, mut sifted) = (SortKey::new(limit, 0), 0);
        let mut cutoff = Cutoff::new(beam);
        self.expanded
            .iter()
            .for_each(|node| cutoff.push(node.distance()));
        loop {
            sifted += partition(&mut self.frontier[sifted..], |node| node >= bound);
            for node in self.frontier.drain(sifted..) {
                kernel::prefetch(&graph.edges[node.number() as usize].0);
                cutoff.push(node.distance());
                queue.push(node);
            }
            bound = bound.min(SortKey::new(cutoff.value(), u32::MAX));
            let n_near = partition(&mut queue, |node| node < bound);
            self.frontier.extend(queue.drain(n_near..));
            sifted = self.frontier.len();
            if queue.is_empty() {
                break;
            }
            // Expand several nodes per step, so that their cache misses overlap.
            let width = (beam / 3).max(2).min(queue.len());
            queue.select_nth_unstable(width - 1);
            let ends: Vec<_> = queue[..width]
                .iter()
                .map(|node| graph.edges[node.number() as usize].0)
                .collect();
            self.expanded.extend(queue.drain(..width));
            self.visit(graph, query, ends.as_flattened());
        }
        self.expanded.sort_unstable();
        &self.expanded
    }

    /// Adds the nodes that were not visited yet to the frontier.
    #[inline]
    fn visit(&mut self, graph: &Graph, query: &CodeQuery, nodes: &[u32]) {
        const AT_ONCE: usize = 2 * DEGREE;
        for nodes in nodes.chunks(AT_ONCE) {
            let (mut new, mut count) = ([0; AT_ONCE], 0);
            for node in nodes {
                new[count % AT_ONCE] = *node;
                count += usize::from(!std::mem::replace(&mut self.visited[*node as usize], true));
            }
            let new = &new[..count];
            new.iter()
                .for_each(|node| kernel::prefetch(graph.code(*node)));
            let key = |node: &u32| {
                SortKey::new(query.distance(graph.code(*node), self.norm_squared), *node)
            };
            self.frontier.extend(new.iter().map(key));
        }
    }
}

struct Builder<'a> {
    graph: Graph,
    centroids: &'a [f32],
    dims: usize,
}

impl Builder<'_> {
    fn centroid(&self, node: u32) -> &[f32] {
        &self.centroids[node as usize * self.dims..][..self.dims]
    }

    fn distance(&self, a: u32, b: u32) -> f32 {
        kernel::distance_squared(self.centroid(a), self.centroid(b))
    }

    /// Searches for a centroid; returns the expanded nodes, nearest first.
    fn search(&self, node: u32, beam: usize) -> Vec<u32> {
        let query = CodeQuery::placed_at(self.centroid(node).to_vec());
        let mut walk = Walk::new(&self.graph, &query);
        let found = walk.nearest(&self.graph, &query, beam, f32::INFINITY);
        found.iter().map(|found| found.number()).collect()
    }

    fn insert(&mut self, node: u32) {
        let edges = self.prune(node, &self.search(node, BUILD_BEAM));
        self.graph.edges[node as usize] = edges;
        for neighbour in edges.0.into_iter().filter(|neighbour| *neighbour != node) {
            self.link(neighbour, node);
        }
        if self.graph.entries.len() < ENTRIES {
            self.graph.entries.push(node);
        }
    }

    /// Adds an edge, pruning first if the node is full.
    fn link(&mut self, from: u32, to: u32) {
        let mut edges = self.graph.edges[from as usize];
        if !edges.0.contains(&from) {
            edges = self.prune(from, &edges.0);
        }
        if let Some(free) = edges.0.iter_mut().find(|end| **end == from) {
            *free = to;
        }
        self.graph.edges[from as usize] = edges;
    }

    /// Chooses the nearest candidates that lie in different directions from a node.
    fn prune(&self, node: u32, candidates: &[u32]) -> Edges {
        let candidates = candidates
            .iter()
            .map(|end| SortKey::new(self.distance(node, *end), *end));
        let mut candidates: Vec<SortKey> = candidates.collect();
        candidates.sort_unstable();
        let (mut edges, mut count) = ([node; DEGREE], 0);
        // Unoccluded edges go first; otherwise edges within a clump would crowd out those that leave it.
        for alpha in [1.0, ALPHA] {
            candidates.retain(|end| {
                let occludes =
                    |kept: &u32| alpha * self.distance(*kept, end.number()) <= end.distance();
                let is_left = count == DEGREE_PRUNED || edges[..count].iter().any(occludes);
                if !is_left {
                    edges[count] = end.number();
                    count += 1;
                }
                is_left
            });
        }
        Edges(edges)
    }

    /// Chooses landmarks so that every node is among the nearest of one.
    fn landmarks(&self) -> Vec<u32> {
        let mut is_covered = vec![false; self.graph.edges.len()];
        let mut landmarks = SplitMix64::new(1).permutation(is_covered.len());
        landmarks.retain(|node| {
            let is_needed = !is_covered[*node as usize];
            if is_needed {
                self.search(*node, LANDMARK_COVER)
                    .into_iter()
                    .take(LANDMARK_COVER)
                    .for_each(|near| is_covered[near as usize] = true);
            }
            is_needed
        });
        landmarks
    }

    /// Returns the expanded nodes, nearest first, if a search for `node` fails to reach it.
    fn dead_end(&self, node: u32) -> Option<Vec<u32>> {
        // The greedy search finds most, in a third of the time.
        let missed = |beam| Some(self.search(node, beam)).filter(|found| !found.contains(&node));
        missed(2).and_then(|_| missed(CHECK_BEAM))
    }

    /// Adds an edge to an unreached node from the nearest reached node that has room.
    fn reconnect(&mut self, node: u32) {
        let found = self.search(node, REPAIR_BEAM);
        let has_room = |from: &&u32| self.graph.edges[**from as usize].0.contains(from);
        if !found.contains(&node)
            && let Some(from) = found.iter().find(has_room)
        {
            self.link(*from, node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Graph, Walk};
    use crate::kernel::distance_squared;
    use crate::kernel::tests::Numbers;
    use crate::rabitq::{CodeQuery, Space};
    use crate::types::DistanceMetric::EuclideanSquared;

    const DIMS: usize = 64;

    fn points(count: usize, clumps: usize, width: f32) -> Vec<f32> {
        let (centres, noise) = (
            Numbers(1).take(clumps * DIMS),
            Numbers(2).take(count * DIMS),
        );
        centres
            .iter()
            .cycle()
            .zip(noise)
            .map(|(x, noise)| x + width * noise)
            .collect()
    }

    fn graph(points: &[f32]) -> Option<Graph> {
        Graph::build(&Space::new(EuclideanSquared, DIMS, 1, &[0.0; DIMS]), points)
    }

    #[test]
    fn walk_finds_the_nearest_nodes_visits_few_and_resumes_with_a_wider_beam() {
        let all = points(3_100, 150, 0.3);
        let (nodes, queries) = all.split_at(3_000 * DIMS);
        let graph = graph(nodes).expect("all nodes are reachable");
        let (mut hits, mut visited) = ([0, 0], 0);
        for vector in queries.chunks(DIMS) {
            let mut exact: Vec<_> = nodes
                .chunks(DIMS)
                .map(|node| distance_squared(vector, node))
                .zip(0..)
                .collect();
            exact.sort_by(|a, b| a.0.total_cmp(&b.0));
            let query = CodeQuery::placed_at(vector.to_vec());
            let mut walk = Walk::new(&graph, &query);
            for (beam, hits) in [8, 20].into_iter().zip(&mut hits) {
                let found = walk.nearest(&graph, &query, beam, f32::INFINITY);
                assert!(found.is_sorted_by(|a, b| a < b), "in order, each once");
                *hits += found
                    .iter()
                    .filter(|node| exact[..beam].iter().any(|near| near.1 == node.number()))
                    .count();
            }
            visited += walk.expanded.len() + walk.frontier.len();
        }
        assert!(
            hits[0] >= 760 && hits[1] >= 1_960,
            "{hits:?} of 800 and 2,000"
        );
        assert!(visited < 100 * 600, "{visited}");
    }

    #[test]
    fn outliers_are_reached() {
        let mut nodes = points(1_000, 50, 0.3);
        nodes[..5 * DIMS].iter_mut().for_each(|x| *x *= 1e6);
        let graph = graph(&nodes).expect("all nodes are reachable");
        for (vector, node) in nodes.chunks(DIMS).zip(0..50) {
            let query = CodeQuery::placed_at(vector.to_vec());
            let nearest = Walk::new(&graph, &query).nearest(&graph, &query, 8, f32::INFINITY)[0];
            assert_eq!(nearest.number(), node);
        }
    }

    #[test]
    fn clumps_that_codes_cannot_resolve_get_no_graph() {
        assert!(graph(&points(1_500, 3, 1e-5)).is_none());
    }
}
