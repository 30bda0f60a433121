/*
 * The Node-API binding of the search kernels. native-kernels.ts documents its functions. On x64 without AVX2, it omits `estimate` and `score`.
 *
 * Failure model: a function checks its arguments against the lengths of their arrays. If one is invalid, or a Node-API call fails
 * because the thread is being terminated, the function does nothing and returns undefined.
 */
#include <stdlib.h>

#include "search.h"

/* These declarations replace node_api.h, so that the build does not depend on a version of Node.js. A result of 0 is success. */
typedef struct Env *Env;
typedef struct Value *Value;
typedef Value Function(Env env, void *call);
enum { UINT8_ARRAY = 1, UINT32_ARRAY = 6, FLOAT32_ARRAY = 7 };
int napi_create_external(Env env, void *data, void (*finalize)(Env, void *, void *), void *hint, Value *result);
int napi_create_function(Env env, const char *name, size_t length, Function *function, void *data, Value *result);
int napi_create_object(Env env, Value *result);
int napi_create_uint32(Env env, uint32_t number, Value *result);
int napi_get_cb_info(Env env, void *call, size_t *count, Value *arguments, Value *receiver, void **data);
int napi_get_typedarray_info(Env env, Value array, int *type, size_t *length, void **data, Value *buffer, size_t *offset);
int napi_get_value_double(Env env, Value value, double *result);
int napi_get_value_external(Env env, Value value, void **result);
int napi_set_named_property(Env env, Value object, const char *name, Value value);

#ifdef __x86_64__
#include <cpuid.h>

/* The operating system must also save the AVX registers, which bits 1 and 2 of XCR0 confirm. */
static bool has_avx2_or_neon(void) {
  unsigned eax, ebx, ecx, edx;
  if (!__get_cpuid(1, &eax, &ebx, &ecx, &edx) || !(ecx & bit_OSXSAVE) || !(ecx & bit_AVX)) return false;
  __asm__ volatile("xgetbv" : "=a"(eax), "=d"(edx) : "c"(0));
  return (eax & 6) == 6 && __get_cpuid_count(7, 0, &eax, &ebx, &ecx, &edx) && (ebx & bit_AVX2);
}

static DistanceFor *cpu_distances(void) { return has_avx2_or_neon() ? distance_for : sse2_distance_for; }
#else
/* NEON is part of Linux's ABI for arm64. */
static bool has_avx2_or_neon(void) { return true; }

static DistanceFor *cpu_distances(void) { return distance_for; }
#endif

enum { ARGUMENTS_MAX = 13 };

/* Reads the arguments of a call in order. After an invalid one, `is_valid` is false and the results are meaningless. */
typedef struct {
  Env env;
  Value values[ARGUMENTS_MAX];
  size_t count, next;
  bool is_valid;
} Arguments;

static Arguments arguments_of(Env env, void *call) {
  Arguments arguments = {.env = env, .count = ARGUMENTS_MAX};
  arguments.is_valid = napi_get_cb_info(env, call, &arguments.count, arguments.values, NULL, NULL) == 0;
  return arguments;
}

static double next_number(Arguments *arguments) {
  double number = 0;
  arguments->is_valid &= napi_get_value_double(arguments->env, arguments->values[arguments->next++], &number) == 0;
  return number;
}

static size_t next_size(Arguments *arguments, size_t max) {
  double number = next_number(arguments);
  arguments->is_valid &= number >= 0 && number <= max;
  return arguments->is_valid ? number : 0;
}

/* The array must not be empty. */
static void *next_array(Arguments *arguments, int expected_type, size_t *length) {
  void *data = NULL;
  int type = -1;
  *length = 0;
  int status = napi_get_typedarray_info(arguments->env, arguments->values[arguments->next++], &type, length, &data, NULL, NULL);
  arguments->is_valid &= status == 0 && type == expected_type && data != NULL && *length > 0;
  return data;
}

static Graph *next_graph(Arguments *arguments) {
  void *graph = NULL;
  arguments->is_valid &= napi_get_value_external(arguments->env, arguments->values[arguments->next++], &graph) == 0;
  return graph;
}

static Value number_value(Env env, uint32_t number) {
  Value value;
  return napi_create_uint32(env, number, &value) == 0 ? value : NULL;
}

static void finalize_graph(Env env, void *graph, void *hint) {
  (void)env;
  (void)hint;
  close_graph(graph);
  free(graph);
}

static Value call_open(Env env, void *call) {
  Arguments arguments = arguments_of(env, call);
  int descriptor = next_size(&arguments, INT32_MAX);
  size_t file_bytes = next_size(&arguments, 1ull << 53);
  if (!arguments.is_valid) return NULL;
  Graph *graph = calloc(1, sizeof *graph);
  if (graph == NULL) return number_value(env, NO_MEMORY);
  Status status = open_graph(graph, descriptor, file_bytes, cpu_distances());
  Value handle, result;
  if (status != OK || napi_create_external(env, graph, finalize_graph, NULL, &handle) != 0) {
    finalize_graph(env, graph, NULL);
    return status == OK ? NULL : number_value(env, status);
  }
  bool has_failed = napi_create_object(env, &result) || napi_set_named_property(env, result, "handle", handle) ||
                    napi_set_named_property(env, result, "count", number_value(env, graph->count)) ||
                    napi_set_named_property(env, result, "connectivity", number_value(env, graph->links));
  return has_failed ? NULL : result;
}

static Value call_close(Env env, void *call) {
  Arguments arguments = arguments_of(env, call);
  Graph *graph = next_graph(&arguments);
  if (arguments.is_valid) close_graph(graph);
  return NULL;
}

static Value call_search(Env env, void *call) {
  Arguments arguments = arguments_of(env, call);
  Batch batch = {.graph = next_graph(&arguments)};
  size_t query_bytes, label_count, distance_count;
  batch.queries = next_array(&arguments, UINT8_ARRAY, &query_bytes);
  batch.counts = next_array(&arguments, UINT32_ARRAY, &batch.query_count);
  batch.labels = next_array(&arguments, UINT32_ARRAY, &label_count);
  batch.distances = next_array(&arguments, FLOAT32_ARRAY, &distance_count);
  uint32_t threads = next_size(&arguments, UINT32_MAX);
  if (!arguments.is_valid || batch.graph->file.start == NULL || query_bytes != batch.query_count * batch.graph->vector_bytes) return NULL;
  batch.wanted = label_count / batch.query_count;
  if (batch.wanted == 0 || distance_count != label_count) return NULL;
  install_bus_handler();
  search_batch(&batch, threads);
  return number_value(env, is_unreadable(&batch.graph->file) ? UNREADABLE : OK);
}

static Value call_compare(Env env, void *call) {
  Arguments arguments = arguments_of(env, call);
  Graph *graph = next_graph(&arguments);
  size_t query_bytes, count, distance_count;
  const uint8_t *query = next_array(&arguments, UINT8_ARRAY, &query_bytes);
  const uint32_t *labels = next_array(&arguments, UINT32_ARRAY, &count);
  float *distances = next_array(&arguments, FLOAT32_ARRAY, &distance_count);
  if (!arguments.is_valid || graph->file.start == NULL || query_bytes != graph->vector_bytes || distance_count != count) return NULL;
  install_bus_handler();
  Status status = compare_labels(graph, query, labels, count, distances);
  return number_value(env, is_unreadable(&graph->file) ? UNREADABLE : status);
}

static Value call_estimate(Env env, void *call) {
  Arguments arguments = arguments_of(env, call);
  OneBitPass pass;
  size_t end;
  uint8_t *memory = next_array(&arguments, UINT8_ARRAY, &end);
  size_t groups = next_size(&arguments, end);
  pass.count = next_size(&arguments, UINT32_MAX);
  pass.code_bytes = next_size(&arguments, GROUP_CODE_BYTES_MAX);
  size_t masks = next_size(&arguments, end), minima = next_size(&arguments, end);
  size_t bounds = next_size(&arguments, end), tables = next_size(&arguments, end);
  pass.constant = next_number(&arguments);
  pass.weight = next_number(&arguments);
  pass.step = next_number(&arguments);
  pass.offset = next_number(&arguments);
  pass.margin = next_number(&arguments);
  bool is_inside = groups + pass.count * (pass.code_bytes + GROUP_FACTOR_BYTES) <= end && masks + pass.count * GROUP_ROWS / 8 <= end &&
                   minima + pass.count * sizeof(float) <= end && bounds + pass.count * GROUP_ROWS * sizeof(float) <= end &&
                   tables + 2 * pass.code_bytes <= end;
  if (!arguments.is_valid || !is_inside || pass.code_bytes % 32 != 0) return NULL;
  pass.groups = memory + groups;
  pass.masks = memory + masks;
  pass.minima = memory + minima;
  pass.bounds = memory + bounds;
  pass.tables = memory + tables;
  estimate_bounds(pass);
  return number_value(env, OK);
}

static Value call_score(Env env, void *call) {
  Arguments arguments = arguments_of(env, call);
  ExactScan scan;
  size_t end;
  uint8_t *memory = next_array(&arguments, UINT8_ARRAY, &end);
  scan.metric = next_size(&arguments, SCORE_COSINE);
  /* Only the kind 0 has 32-bit floats. */
  next_size(&arguments, 0);
  scan.rows = next_size(&arguments, end);
  scan.stride = next_size(&arguments, end);
  scan.inverses = next_size(&arguments, end);
  size_t picks = next_size(&arguments, end);
  scan.count = next_size(&arguments, UINT32_MAX);
  size_t query = next_size(&arguments, end);
  scan.row_bytes = next_size(&arguments, end);
  scan.query_inverse = next_number(&arguments);
  /* Floats need no scratch area for widening. */
  next_number(&arguments);
  size_t scores = next_size(&arguments, end);
  size_t pick_bytes = (scan.stride == 0 ? 2 : 1) * sizeof(uint32_t);
  bool is_inside = picks + scan.count * pick_bytes <= end && scores + scan.count * sizeof(float) <= end && query + scan.row_bytes <= end;
  bool has_places = scan.stride == 0 ? picks != 0 : scan.stride == scan.row_bytes;
  if (!arguments.is_valid || !is_inside || !has_places || scan.row_bytes == 0 || scan.row_bytes % 16 != 0) return NULL;
  scan.memory = memory;
  scan.memory_bytes = end;
  scan.picks = picks == 0 ? NULL : memory + picks;
  scan.query = memory + query;
  scan.scores = memory + scores;
  return score_rows(scan) ? number_value(env, OK) : NULL;
}

static void export_function(Env env, Value exports, const char *name, Function *function) {
  Value value;
  if (napi_create_function(env, name, SIZE_MAX, function, NULL, &value) == 0) napi_set_named_property(env, exports, name, value);
}

__attribute__((visibility("default"))) Value napi_register_module_v1(Env env, Value exports) {
  export_function(env, exports, "open", call_open);
  export_function(env, exports, "close", call_close);
  export_function(env, exports, "search", call_search);
  export_function(env, exports, "compare", call_compare);
  if (!has_avx2_or_neon()) return exports;
  export_function(env, exports, "estimate", call_estimate);
  export_function(env, exports, "score", call_score);
  return exports;
}
