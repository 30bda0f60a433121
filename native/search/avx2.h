/* The SIMD primitives of distances.c for x64. neon.h has the same functions. */
#pragma GCC target("avx2")
#include <immintrin.h>

#define CHUNK_BYTES 32
typedef uint32_t Words __attribute__((vector_size(CHUNK_BYTES)));
typedef float Floats __attribute__((vector_size(CHUNK_BYTES)));

/* Returns lanes whose total is the squared distance between two chunks of signed bytes. */
static inline Words byte_squares(Words left, Words right) {
  __m256i gaps = _mm256_sub_epi8(_mm256_max_epi8((__m256i)left, (__m256i)right), _mm256_min_epi8((__m256i)left, (__m256i)right));
  __m256i even = gaps & _mm256_set1_epi16(0xff), odd = _mm256_srli_epi16(gaps, 8);
  return (Words)_mm256_madd_epi16(even, even) + (Words)_mm256_madd_epi16(odd, odd);
}

static inline __m256i odd_bytes(Words chunk) { return _mm256_srai_epi16((__m256i)chunk, 8); }

/* Returns lanes whose total is the inner product of two chunks of signed bytes. */
static inline Words byte_products(Words left, Words right) {
  return (Words)_mm256_madd_epi16(odd_bytes(left), odd_bytes(right)) + (Words)_mm256_madd_epi16(odd_bytes(left << 8), odd_bytes(right << 8));
}

/* Returns lanes whose total is the number of set bits. */
static inline Words bit_counts(Words chunk) {
  __m256i table = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
  __m256i low = _mm256_shuffle_epi8(table, (__m256i)(chunk & 0x0f0f0f0f)), high = _mm256_shuffle_epi8(table, (__m256i)(chunk >> 4 & 0x0f0f0f0f));
  return (Words)_mm256_sad_epu8(_mm256_add_epi8(low, high), _mm256_setzero_si256());
}

static inline uint32_t word_total(Words lanes) {
  lanes += __builtin_shuffle(lanes, (Words){4, 5, 6, 7, 0, 1, 2, 3});
  lanes += __builtin_shuffle(lanes, (Words){2, 3, 0, 1, 6, 7, 4, 5});
  return lanes[0] + lanes[1];
}

static inline float float_total(Floats lanes) {
  lanes += __builtin_shuffle(lanes, (Words){4, 5, 6, 7, 0, 1, 2, 3});
  lanes += __builtin_shuffle(lanes, (Words){2, 3, 0, 1, 6, 7, 4, 5});
  return lanes[0] + lanes[1];
}

/* The lowest of a group's 16 bounds, none of which is NaN. */
static inline float group_minimum(const Floats *bounds) {
  __m256 eight = _mm256_min_ps(bounds[0], bounds[1]);
  __m128 four = _mm_min_ps(_mm256_castps256_ps128(eight), _mm256_extractf128_ps(eight, 1));
  __m128 two = _mm_min_ps(four, _mm_movehl_ps(four, four));
  return _mm_min_ss(two, _mm_movehdup_ps(two))[0];
}

static inline __m128i add_halves(__m256i sums) { return _mm_add_epi16(_mm256_castsi256_si128(sums), _mm256_extracti128_si256(sums, 1)); }

/* For each of a group's 16 rows, adds up the table entries that the nibbles of its code select. See `estimate_bounds`. */
static inline void sum_entries(const uint8_t *codes, size_t code_bytes, const uint8_t *tables, Floats *sums) {
  __m256i nibble = _mm256_set1_epi8(15), both = _mm256_setzero_si256(), odd = both;
  for (size_t at = 0; at < code_bytes; at += 32) {
    __builtin_prefetch(codes + at + PASS_PREFETCH_BYTES);
    const __m256i *table = (const __m256i *)(tables + 2 * at);
    __m256i chunk = _mm256_loadu_si256((const __m256i *)(codes + at));
    __m256i entries = _mm256_add_epi8(_mm256_shuffle_epi8(table[0], chunk & nibble), _mm256_shuffle_epi8(table[1], _mm256_srli_epi16(chunk, 4) & nibble));
    /* A 16-bit lane holds an even and an odd row. Subtracting the odd rows once at the end saves a mask in the loop. */
    both = _mm256_add_epi16(both, entries);
    odd = _mm256_add_epi16(odd, _mm256_srli_epi16(entries, 8));
  }
  __m128i evens = add_halves(_mm256_sub_epi16(both, _mm256_slli_epi16(odd, 8))), odds = add_halves(odd);
  sums[0] = _mm256_cvtepi32_ps(_mm256_cvtepu16_epi32(_mm_unpacklo_epi16(evens, odds)));
  sums[1] = _mm256_cvtepi32_ps(_mm256_cvtepu16_epi32(_mm_unpackhi_epi16(evens, odds)));
}
