/*
 * Searches an HNSW graph in the file that usearch has saved. graph-validator.ts describes its layout.
 *
 * Failure model: the caller has validated the file, but mapped pages can become corrupt later. The layout is therefore kept in
 * private memory, and a search checks each length and slot that it reads, so that no content leads outside the mapping.
 * That includes the zeros that replace an unreadable file (mapping.c).
 */
#include <math.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "search.h"

enum { MATRIX_HEADER_BYTES = 8, INDEX_HEADER_BYTES = 64, GRAPH_HEADER_BYTES = 40, NODE_HEADER_BYTES = 10, METRIC_AT = 13, SCALAR_AT = 14 };
_Static_assert(INDEX_HEADER_BYTES >= OVERREAD_BYTES, "the last vector needs readable bytes after it");
/* Limits that keep sizes from overflowing. They exceed those of an index. */
enum { COUNT_MAX = 1 << 30, VECTOR_BYTES_MAX = 1 << 20, LINKS_MAX = 1 << 16 };
enum { THREADS_MAX = 16 };
/* Vectors are prefetched about this far ahead of the one that is being compared. */
enum { PREFETCH_BYTES = 1536 };
#define NO_SLOT UINT32_MAX

static uint32_t read_word(const uint8_t *from) {
  uint32_t word;
  memcpy(&word, from, sizeof word);
  return word;
}

static size_t list_bytes(size_t links) { return sizeof(uint32_t) * (1 + links); }

static size_t node_offset(const Graph *graph, size_t slot) {
  return slot * (NODE_HEADER_BYTES + list_bytes(graph->base_links)) + graph->upper_lists[slot] * list_bytes(graph->links);
}

static const uint8_t *node_of(const Graph *graph, uint32_t slot) { return graph->nodes + node_offset(graph, slot); }

static const uint8_t *vector_of(const Graph *graph, uint32_t slot) { return graph->vectors + slot * graph->vector_bytes; }

static uint32_t top_level_of(const Graph *graph, uint32_t slot) { return graph->upper_lists[slot + 1] - graph->upper_lists[slot]; }

static Status index_labels(Graph *graph) {
  graph->slots = malloc(sizeof(uint32_t) * graph->count);
  if (graph->slots == NULL) return NO_MEMORY;
  memset(graph->slots, 0xff, sizeof(uint32_t) * graph->count);
  for (uint32_t slot = 0; slot < graph->count; slot++) {
    uint32_t label = read_word(node_of(graph, slot));
    if (label >= graph->count || graph->slots[label] != NO_SLOT) {
      free(graph->slots);
      graph->slots = NULL;
      break;
    }
    graph->slots[label] = slot;
  }
  return OK;
}

static Status read_layout(Graph *graph, const uint8_t *file, size_t file_bytes, DistanceFor *choose_distance) {
  graph->vectors = file + MATRIX_HEADER_BYTES;
  graph->vector_bytes = read_word(file + 4);
  size_t count = graph->count = read_word(file);
  if (count == 0) return UNSUPPORTED;
  if (count > COUNT_MAX || graph->vector_bytes == 0 || graph->vector_bytes > VECTOR_BYTES_MAX) return MALFORMED;
  size_t header_at = MATRIX_HEADER_BYTES + count * graph->vector_bytes;
  size_t nodes_at = header_at + INDEX_HEADER_BYTES + GRAPH_HEADER_BYTES + sizeof(uint16_t) * count;
  if (nodes_at > file_bytes) return MALFORMED;

  const uint8_t *header = file + header_at + INDEX_HEADER_BYTES, *levels = header + GRAPH_HEADER_BYTES;
  graph->nodes = file + nodes_at;
  graph->links = read_word(header + 8);
  graph->base_links = read_word(header + 16);
  graph->entry = read_word(header + 32);
  if (read_word(header) != count || graph->links > graph->base_links || graph->base_links > LINKS_MAX || graph->entry >= count) return MALFORMED;
  graph->distance = choose_distance(file[header_at + SCALAR_AT], file[header_at + METRIC_AT]);
  if (graph->distance == NULL) return UNSUPPORTED;

  uint32_t *lists = graph->upper_lists = calloc(count + 1, sizeof(uint32_t));
  if (lists == NULL) return NO_MEMORY;
  for (size_t slot = 0; slot < count; slot++)
    if (__builtin_add_overflow(lists[slot], levels[2 * slot] | levels[2 * slot + 1] << 8, &lists[slot + 1])) return MALFORMED;
  return node_offset(graph, count) > file_bytes - nodes_at ? MALFORMED : index_labels(graph);
}

Status open_graph(Graph *graph, int descriptor, size_t file_bytes, DistanceFor *choose_distance) {
  if (file_bytes < MATRIX_HEADER_BYTES) return MALFORMED;
  const uint8_t *file = mmap(NULL, file_bytes, PROT_READ, MAP_SHARED, descriptor, 0);
  if (file == MAP_FAILED) return NO_MEMORY;
  guard_mapping(&graph->file, file, file_bytes);
  install_bus_handler();
  Status status = read_layout(graph, file, file_bytes, choose_distance);
  return is_unreadable(&graph->file) ? UNREADABLE : status;
}

void close_graph(Graph *graph) {
  unguard_mapping(&graph->file);
  if (graph->file.start != NULL) munmap((void *)graph->file.start, graph->file.bytes);
  free(graph->upper_lists);
  free(graph->slots);
  *graph = (Graph){0};
}

typedef struct {
  float distance;
  uint32_t slot : 31;
  /* The search has compared the node's neighbours. */
  uint32_t is_expanded : 1;
} Candidate;

/* The working memory of one thread. */
typedef struct {
  const Graph *graph;
  uint8_t *query;
  /*
   * The nearest vectors so far, in ascending order. A displaced candidate stays while it ties with the last wanted one, because
   * usearch still expands it. There are fewer such candidates than wanted ones.
   */
  Candidate *pool;
  size_t size;
  /* The slots to compare next. */
  uint32_t *picked;
  /* One bit for each slot. */
  uint64_t *visited;
  size_t visited_bytes;
  bool has_failed;
} Search;

static void prefetch(const uint8_t *from, size_t bytes) {
  for (size_t at = 0; at < bytes; at += CACHE_LINE_BYTES) __builtin_prefetch(from + at);
}

/* How many vectors ahead a series of comparisons prefetches. */
static size_t lead_of(const Graph *graph) { return 1 + PREFETCH_BYTES / (graph->vector_bytes + CACHE_LINE_BYTES); }

/* Returns the position of the new candidate. */
static size_t insert(Search *search, Candidate candidate, size_t wanted) {
  Candidate *pool = search->pool;
  size_t position = 0;
  /* A binary search without branches, which would be unpredictable. */
  for (size_t length = search->size; length > 0; length /= 2)
    position += (pool[position + length / 2].distance < candidate.distance) * (length - length / 2);
  memmove(pool + position + 1, pool + position, sizeof *pool * (search->size++ - position));
  pool[position] = candidate;
  if (search->size > wanted && pool[wanted].distance > pool[wanted - 1].distance) search->size = wanted;
  return position;
}

/* Compares the first `count` picked slots and adds the near ones to the pool. Returns the lowest position that changed, or SIZE_MAX. */
static size_t offer(Search *search, size_t count, size_t wanted) {
  const Graph *graph = search->graph;
  const uint32_t *picked = search->picked;
  size_t lowest = SIZE_MAX, lead = lead_of(graph);
  for (size_t at = 0; at < count && at < lead; at++) prefetch(vector_of(graph, picked[at]), graph->vector_bytes);
  for (size_t at = 0; at < count; at++) {
    const uint8_t *ahead = vector_of(graph, picked[at + lead < count ? at + lead : at]);
    float distance = graph->distance(search->query, vector_of(graph, picked[at]), ahead, graph->vector_bytes);
    if (isnan(distance)) distance = INFINITY;
    if (search->size >= wanted && distance >= search->pool[wanted - 1].distance) continue;
    __builtin_prefetch(graph->upper_lists + picked[at]);
    size_t position = insert(search, (Candidate){distance, picked[at], false}, wanted);
    if (position < lowest) lowest = position;
  }
  return lowest;
}

/* Marks the slot as visited. Returns true for its first visit. */
static bool visit(uint64_t *visited, uint32_t slot) {
  uint64_t before = visited[slot / 64], bit = 1ull << slot % 64;
  visited[slot / 64] = before | bit;
  return (before & bit) == 0;
}

static size_t fail(Search *search) {
  search->has_failed = true;
  return 0;
}

/* Picks the node's unvisited neighbours on a level, and returns their number. */
static size_t pick_neighbours(Search *search, uint32_t slot, uint32_t level) {
  const Graph *graph = search->graph;
  if (level > top_level_of(graph, slot)) return fail(search);
  const uint8_t *list = node_of(graph, slot) + NODE_HEADER_BYTES;
  if (level > 0) list += list_bytes(graph->base_links) + (level - 1) * list_bytes(graph->links);
  size_t length = read_word(list), count = 0;
  if (length > (level > 0 ? graph->links : graph->base_links)) return fail(search);
  for (size_t at = 1; at <= length; at++) {
    uint32_t neighbour = read_word(list + sizeof(uint32_t) * at);
    if (neighbour >= graph->count) return fail(search);
    search->picked[count] = neighbour;
    count += visit(search->visited, neighbour);
  }
  /* Start all TLB misses at once. `offer` prefetches the rest of each vector. */
  for (size_t at = 0; at < count; at++) __builtin_prefetch(vector_of(graph, search->picked[at]));
  return count;
}

/* Descends greedily to level 0. There it expands the nearest unexpanded candidate until none is left. */
static void walk(Search *search, size_t wanted) {
  const Graph *graph = search->graph;
  Candidate *pool = search->pool;
  memset(search->visited, 0, search->visited_bytes);
  search->picked[0] = graph->entry;
  offer(search, 1, 1);
  for (uint32_t level = top_level_of(graph, graph->entry); level > 0;)
    if (offer(search, pick_neighbours(search, pool[0].slot, level), 1) != 0) level--;

  memset(search->visited, 0, search->visited_bytes);
  visit(search->visited, pool[0].slot);
  for (size_t at = 0; at < search->size;) {
    size_t next = at + 1;
    while (next < search->size && pool[next].is_expanded) next++;
    if (next < search->size) prefetch(node_of(graph, pool[next].slot), 3 * CACHE_LINE_BYTES);
    pool[at].is_expanded = true;
    size_t changed = offer(search, pick_neighbours(search, pool[at].slot, 0), wanted);
    at = changed < next ? changed : next;
  }
}

static void answer(Search *search, const Batch *batch, size_t query) {
  const Graph *graph = batch->graph;
  size_t wanted = batch->wanted;
  memcpy(search->query, batch->queries + query * graph->vector_bytes, graph->vector_bytes);
  search->size = 0;
  search->has_failed = false;
  walk(search, wanted);
  if (search->has_failed) return;
  size_t count = batch->counts[query] = search->size < wanted ? search->size : wanted;
  for (size_t at = 0; at < count; at++) {
    batch->labels[query * wanted + at] = read_word(node_of(graph, search->pool[at].slot));
    batch->distances[query * wanted + at] = search->pool[at].distance;
  }
}

/* Answers queries until all are claimed. */
static void *work(void *shared) {
  Batch *batch = shared;
  const Graph *graph = batch->graph;
  size_t visited_bytes = sizeof(uint64_t) * (graph->count / 64 + 1);
  Search search = {
      .graph = graph,
      .query = calloc(graph->vector_bytes + OVERREAD_BYTES, 1),
      .pool = malloc(sizeof(Candidate) * 2 * batch->wanted),
      .picked = malloc(sizeof(uint32_t) * (graph->base_links + 1)),
      .visited = malloc(visited_bytes),
      .visited_bytes = visited_bytes,
  };
  if (search.query != NULL && search.pool != NULL && search.picked != NULL && search.visited != NULL)
    for (size_t query; (query = __atomic_fetch_add(&batch->claimed, 1, __ATOMIC_RELAXED)) < batch->query_count;) answer(&search, batch, query);
  free(search.query);
  free(search.pool);
  free(search.picked);
  free(search.visited);
  return NULL;
}

void search_batch(Batch *batch, uint32_t threads) {
  pthread_t helpers[THREADS_MAX];
  uint32_t started = 0;
  memset(batch->counts, 0, sizeof(uint32_t) * batch->query_count);
  /* If a thread cannot start, the others claim its queries. */
  while (started + 1 < threads && started < THREADS_MAX && pthread_create(&helpers[started], NULL, work, batch) == 0) started++;
  work(batch);
  while (started > 0) pthread_join(helpers[--started], NULL);
}

Status compare_labels(const Graph *graph, const uint8_t *query, const uint32_t *labels, size_t count, float *distances) {
  if (graph->slots == NULL) return UNSUPPORTED;
  /* Each place of `distances` first holds a slot. In a loop of their own, the cache misses of these lookups overlap. */
  uint32_t *slots = (uint32_t *)distances;
  for (size_t at = 0; at < count; at++) {
    if (labels[at] >= graph->count) return UNSUPPORTED;
    slots[at] = graph->slots[labels[at]];
  }
  uint8_t *padded = calloc(graph->vector_bytes + OVERREAD_BYTES, 1);
  if (padded == NULL) return NO_MEMORY;
  memcpy(padded, query, graph->vector_bytes);
  size_t lead = lead_of(graph);
  for (size_t at = 0; at < count && at < lead; at++) prefetch(vector_of(graph, slots[at]), graph->vector_bytes);
  for (size_t at = 0; at < count; at++) {
    const uint8_t *ahead = vector_of(graph, slots[at + lead < count ? at + lead : at]);
    distances[at] = graph->distance(padded, vector_of(graph, slots[at]), ahead, graph->vector_bytes);
  }
  free(padded);
  return OK;
}
