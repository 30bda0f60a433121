/* The distance functions, the one-bit pass and the exact scan. Only this file uses AVX2, and addon.c checks the CPU before any of it runs. */
#include <math.h>
#include <string.h>

#include "search.h"

/* How far the one-bit pass prefetches. The CPU's own prefetcher stops at each page. */
#define PASS_PREFETCH_BYTES 2048
/* How far the exact scan prefetches whole rows, and how many rows ahead it starts the TLB miss of each. */
#define SCAN_PREFETCH_BYTES 4096
#define SCAN_TLB_ROWS 8

#ifdef USES_SSE2
#include "sse2.h"
#define distance_for sse2_distance_for
#elif defined __x86_64__
#include "avx2.h"
#else
#include "neon.h"
#endif

#define LANES (CHUNK_BYTES / sizeof(float))
/* Each distance function gets a copy of the loop, specialised for its `Kind`. */
#define SPECIALISED static inline __attribute__((always_inline))

/* The component types and metrics in usearch's header. */
enum { SCALAR_BIT = 1, SCALAR_F32 = 11, SCALAR_I8 = 23 };
enum { METRIC_HAMMING = 'b', METRIC_COSINE = 'c', METRIC_L2 = 'e', METRIC_IP = 'i' };

typedef enum { CODE_L2, CODE_IP, FLOAT_L2, FLOAT_IP, FLOAT_COSINE, HAMMING } Kind;
typedef struct {
  /* 32 bits hold the total of 66,000 squared differences of bytes, and a vector has about half as many. */
  Words words;
  Floats floats, query_squares, vector_squares;
} Sums;

static inline Words load(const void *from) {
  Words chunk;
  memcpy(&chunk, from, sizeof chunk);
  return chunk;
}

SPECIALISED void add_chunk(Kind kind, Sums *sums, Words query, Words vector) {
  Floats left = (Floats)query, right = (Floats)vector;
  if (kind == CODE_L2) sums->words += byte_squares(query, vector);
  if (kind == CODE_IP) sums->words += byte_products(query, vector);
  if (kind == HAMMING) sums->words += bit_counts(query ^ vector);
  if (kind == FLOAT_L2) sums->floats += (left - right) * (left - right);
  if (kind == FLOAT_IP || kind == FLOAT_COSINE) sums->floats += left * right;
  if (kind == FLOAT_COSINE) {
    sums->query_squares += left * left;
    sums->vector_squares += right * right;
  }
}

SPECIALISED Sums sum_chunks(Kind kind, const uint8_t *query, const uint8_t *vector, const uint8_t *ahead, size_t bytes) {
  static const uint8_t leading_ones[2 * CHUNK_BYTES] = {[0 ... CHUNK_BYTES - 1] = 0xff};
  Sums sums = {0};
  size_t at = 0;
  for (; at + CACHE_LINE_BYTES <= bytes; at += CACHE_LINE_BYTES) {
    __builtin_prefetch(ahead + at);
#pragma GCC unroll 4
    for (size_t part = 0; part < CACHE_LINE_BYTES; part += CHUNK_BYTES) add_chunk(kind, &sums, load(query + at + part), load(vector + at + part));
  }
  __builtin_prefetch(ahead + at);
  __builtin_prefetch(ahead + bytes - 1);
  for (; at < bytes; at += CHUNK_BYTES) {
    /* The mask clears the bytes past the end, and zeros add nothing in any metric. */
    Words mask = load(leading_ones + (bytes - at < CHUNK_BYTES ? CHUNK_BYTES - (bytes - at) : 0));
    add_chunk(kind, &sums, load(query + at) & mask, load(vector + at) & mask);
  }
  return sums;
}

/* The cosine distance in double precision, for zero vectors and for squares that overflow or underflow a float. */
static float wide_cosine(const uint8_t *query, const uint8_t *vector, size_t bytes) {
  double product = 0, query_squares = 0, vector_squares = 0;
  for (size_t at = 0; at < bytes; at += sizeof(float)) {
    double left = ((Floats)load(query + at))[0], right = ((Floats)load(vector + at))[0];
    product += left * right;
    query_squares += left * left;
    vector_squares += right * right;
  }
  if (query_squares == 0 || vector_squares == 0) return query_squares != vector_squares;
  return 1 - product / sqrt(query_squares * vector_squares);
}

SPECIALISED float distance(Kind kind, const uint8_t *query, const uint8_t *vector, const uint8_t *ahead, size_t bytes) {
  Sums sums = sum_chunks(kind, query, vector, ahead, bytes);
  if (kind == CODE_L2 || kind == HAMMING) return word_total(sums.words);
  if (kind == CODE_IP) return 1 - (float)(int32_t)word_total(sums.words);
  if (kind == FLOAT_L2) return float_total(sums.floats);
  if (kind == FLOAT_IP) return 1 - float_total(sums.floats);
  float query_squares = float_total(sums.query_squares), vector_squares = float_total(sums.vector_squares);
  if (!isnormal(query_squares) || !isnormal(vector_squares)) return wide_cosine(query, vector, bytes);
  return 1 - float_total(sums.floats) / sqrt((double)query_squares * vector_squares);
}

#define DEFINE_DISTANCE(name, kind) \
  static float name(const uint8_t *query, const uint8_t *vector, const uint8_t *ahead, size_t bytes) { return distance(kind, query, vector, ahead, bytes); }
DEFINE_DISTANCE(code_l2, CODE_L2)
DEFINE_DISTANCE(code_ip, CODE_IP)
DEFINE_DISTANCE(float_l2, FLOAT_L2)
DEFINE_DISTANCE(float_ip, FLOAT_IP)
DEFINE_DISTANCE(float_cosine, FLOAT_COSINE)
DEFINE_DISTANCE(hamming, HAMMING)

Distance *distance_for(uint8_t scalar, uint8_t metric) {
  if (scalar == SCALAR_I8 && metric == METRIC_L2) return code_l2;
  if (scalar == SCALAR_I8 && metric == METRIC_IP) return code_ip;
  if (scalar == SCALAR_F32 && metric == METRIC_L2) return float_l2;
  if (scalar == SCALAR_F32 && metric == METRIC_IP) return float_ip;
  if (scalar == SCALAR_F32 && metric == METRIC_COSINE) return float_cosine;
  return scalar == SCALAR_BIT && metric == METRIC_HAMMING ? hamming : NULL;
}

/* The one-bit pass needs a byte shuffle, which SSE2 lacks. Such a CPU also leaves the exact scan to WebAssembly. */
#ifndef USES_SSE2
static inline Floats select_lanes(Words mask, Floats chosen, Floats other) { return (Floats)((mask & (Words)chosen) | (~mask & (Words)other)); }

void estimate_bounds(OneBitPass pass) {
  static const uint32_t row_bits[GROUP_ROWS] = {1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192, 16384, 32768};
  const Floats infinity = (Floats){0} + INFINITY;
  /* Each 32 bytes of codes have four tables of 16 bytes. `sum_entries` expects the two for the low nibbles first. */
  _Alignas(CHUNK_BYTES) uint8_t tables[2 * GROUP_CODE_BYTES_MAX];
  for (size_t at = 0; at < 2 * pass.code_bytes; at += 64)
    for (size_t table = 0; table < 4; table++) memcpy(tables + at + 16 * table, pass.tables + at + 32 * (table % 2) + 16 * (table / 2), 16);

  for (size_t group = 0; group < pass.count; group++) {
    const uint8_t *codes = pass.groups + group * (pass.code_bytes + GROUP_FACTOR_BYTES), *factors = codes + pass.code_bytes;
    uint32_t mask = pass.masks[2 * group] | pass.masks[2 * group + 1] << 8;
    float minimum = INFINITY;
    if (mask != 0) {
      Floats sums[GROUP_ROWS / LANES], bounds[GROUP_ROWS / LANES];
      sum_entries(codes, pass.code_bytes, tables, sums);
      for (size_t at = 0; at < GROUP_FACTOR_BYTES; at += CACHE_LINE_BYTES) __builtin_prefetch(factors + at + PASS_PREFETCH_BYTES);
#pragma GCC unroll 4
      for (size_t part = 0; part < GROUP_ROWS / LANES; part++) {
        const uint8_t *own = factors + part * CHUNK_BYTES;
        Floats term = (Floats)load(own), scale = (Floats)load(own + sizeof bounds), deviation = (Floats)load(own + 2 * sizeof bounds);
        Floats bound = (pass.constant + term * pass.weight) - (scale * (pass.offset + pass.step * sums[part]) + deviation * pass.margin);
        /* A row whose bound overflows is always rescored, and an excluded row never. */
        bound = select_lanes((Words)(bound < infinity), bound, -infinity);
        bounds[part] = select_lanes((Words)((load(row_bits + part * LANES) & mask) == 0), infinity, bound);
        memcpy(pass.bounds + group * sizeof bounds + part * CHUNK_BYTES, &bounds[part], CHUNK_BYTES);
      }
      minimum = group_minimum(bounds);
    }
    memcpy(pass.minima + group * sizeof minimum, &minimum, sizeof minimum);
  }
}

/* A vector of WebAssembly. */
typedef float Quad __attribute__((vector_size(16)));

/* The squared distance or the inner product. It adds in the order of kernel.wat, which keeps 16 sums, so the result has the same bits. */
SPECIALISED float exact_sum(bool is_l2, const uint8_t *query, const uint8_t *row, const uint8_t *ahead, size_t bytes) {
  Floats sums[CACHE_LINE_BYTES / CHUNK_BYTES] = {0};
  size_t at = 0;
  for (; at + CACHE_LINE_BYTES <= bytes; at += CACHE_LINE_BYTES) {
    __builtin_prefetch(ahead + at);
#pragma GCC unroll 4
    for (size_t part = 0; part < CACHE_LINE_BYTES / CHUNK_BYTES; part++) {
      Floats left = (Floats)load(row + at + part * CHUNK_BYTES), right = (Floats)load(query + at + part * CHUNK_BYTES);
      sums[part] += is_l2 ? (left - right) * (left - right) : left * right;
    }
  }
  __builtin_prefetch(ahead + bytes - 1);
  Quad quads[4], left, right;
  memcpy(quads, sums, sizeof quads);
  for (; at < bytes; at += sizeof(Quad)) {
    memcpy(&left, row + at, sizeof left);
    memcpy(&right, query + at, sizeof right);
    quads[0] += is_l2 ? (left - right) * (left - right) : left * right;
  }
  Quad total = (quads[0] + quads[1]) + (quads[2] + quads[3]);
  return (total[0] + total[1]) + (total[2] + total[3]);
}

/* The addresses of a row and of its inverse norm. */
typedef struct {
  size_t row, inverse;
} Place;

/* The row that the scan scores at this position, or its last row if the position is past the end. */
static inline Place place_at(const ExactScan *scan, size_t position) {
  if (position >= scan->count) position = scan->count - 1;
  if (scan->stride == 0) {
    uint32_t addresses[2];
    memcpy(addresses, scan->picks + sizeof addresses * position, sizeof addresses);
    return (Place){addresses[0], addresses[1]};
  }
  uint32_t row = position;
  if (scan->picks != NULL) memcpy(&row, scan->picks + sizeof row * position, sizeof row);
  return (Place){scan->rows + row * scan->stride, scan->inverses + row * sizeof(float)};
}

bool score_rows(ExactScan scan) {
  size_t bytes = scan.row_bytes, lead = 1 + SCAN_PREFETCH_BYTES / (bytes + CACHE_LINE_BYTES), started = 0;
  for (size_t at = 0; at < scan.count; at++) {
    /* A prefetch cannot fault, so only the scored row needs a check of its addresses. */
    for (; started < scan.count && started <= at + lead + SCAN_TLB_ROWS; started++) {
      Place later = place_at(&scan, started);
      __builtin_prefetch(scan.memory + later.row);
      if (scan.metric == SCORE_COSINE) __builtin_prefetch(scan.memory + later.inverse);
    }
    Place place = place_at(&scan, at);
    if (place.row + bytes > scan.memory_bytes || place.inverse + sizeof(float) > scan.memory_bytes) return false;
    const uint8_t *row = scan.memory + place.row, *ahead = scan.memory + place_at(&scan, at + lead).row;
    float score = scan.metric == SCORE_L2 ? exact_sum(true, scan.query, row, ahead, bytes) : exact_sum(false, scan.query, row, ahead, bytes);
    if (scan.metric == SCORE_COSINE) {
      float inverse;
      memcpy(&inverse, scan.memory + place.inverse, sizeof inverse);
      if (inverse > 0x1p+110f || (inverse < 0x1p-126f && inverse > 0)) return false;
      score = score * scan.query_inverse * inverse;
      /* These comparisons keep a NaN. */
      score = score > 1 ? 1 : score < -1 ? -1 : score;
    }
    memcpy(scan.scores + at * sizeof score, &score, sizeof score);
  }
  return true;
}
#endif
