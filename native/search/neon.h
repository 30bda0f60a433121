/* The SIMD primitives of distances.c for arm64, which avx2.h documents. They need no extension of ARMv8.0. */
#include <arm_neon.h>

#define CHUNK_BYTES 16
typedef uint32x4_t Words;
typedef float32x4_t Floats;

static inline Words byte_squares(Words left, Words right) {
  uint8x16_t gaps = (uint8x16_t)vabdq_s8((int8x16_t)left, (int8x16_t)right);
  return vpadalq_u16(vpaddlq_u16(vmull_u8(vget_low_u8(gaps), vget_low_u8(gaps))), vmull_high_u8(gaps, gaps));
}

static inline Words byte_products(Words left, Words right) {
  int8x16_t one = (int8x16_t)left, other = (int8x16_t)right;
  return (Words)vpadalq_s16(vpaddlq_s16(vmull_s8(vget_low_s8(one), vget_low_s8(other))), vmull_high_s8(one, other));
}

static inline Words bit_counts(Words chunk) { return vpaddlq_u16(vpaddlq_u8(vcntq_u8((uint8x16_t)chunk))); }

static inline uint32_t word_total(Words lanes) { return vaddvq_u32(lanes); }

static inline float float_total(Floats lanes) { return vaddvq_f32(lanes); }

static inline float group_minimum(const Floats *bounds) {
  return vminvq_f32(vminq_f32(vminq_f32(bounds[0], bounds[1]), vminq_f32(bounds[2], bounds[3])));
}

static inline void sum_entries(const uint8_t *codes, size_t code_bytes, const uint8_t *tables, Floats *sums) {
  uint16x8_t low = vdupq_n_u16(0), high = low;
  for (size_t at = 0; at < code_bytes; at += 32) {
    __builtin_prefetch(codes + at + PASS_PREFETCH_BYTES);
    const uint8x16_t *table = (const uint8x16_t *)(tables + 2 * at);
    uint8x16_t first = vld1q_u8(codes + at), second = vld1q_u8(codes + at + 16);
    uint8x16_t entries = vqtbl1q_u8(table[0], first & 15) + vqtbl1q_u8(table[1], second & 15) + vqtbl1q_u8(table[2], first >> 4) + vqtbl1q_u8(table[3], second >> 4);
    low = vaddw_u8(low, vget_low_u8(entries));
    high = vaddw_high_u8(high, entries);
  }
  sums[0] = vcvtq_f32_u32(vmovl_u16(vget_low_u16(low)));
  sums[1] = vcvtq_f32_u32(vmovl_high_u16(low));
  sums[2] = vcvtq_f32_u32(vmovl_u16(vget_low_u16(high)));
  sums[3] = vcvtq_f32_u32(vmovl_high_u16(high));
}
