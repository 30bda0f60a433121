;; Scores rows that lie in the arena's memory against one query. Deterministic SIMD only: the same bits on every machine.
;;
;; Rows begin at multiples of 16 bytes and are filled with zeros up to the next one, as is the query, so no loop has a
;; remainder to care for: zeros add nothing to any of the sums. Nothing here checks an address: vector-table.ts does.
;;
;; `node tools/compile-vector-kernel.ts` writes this as kernel-bytes.ts.
(module
  (import "arena" "memory" (memory 1 65536 shared))

  ;; Four sums at a time hide how long an addition takes; one more loop takes the last vectors of 16 bytes.
  (func $squared_distance (param $left i32) (param $right i32) (param $bytes i32) (result f32)
    (local $end i32) (local $wide_end i32) (local $difference v128)
    (local $a v128) (local $b v128) (local $c v128) (local $d v128)
    (local.set $end (i32.add (local.get $left) (local.get $bytes)))
    (local.set $wide_end (i32.add (local.get $left) (i32.and (local.get $bytes) (i32.const -64))))
    (block $wide_done
      (br_if $wide_done (i32.eq (local.get $left) (local.get $wide_end)))
      (loop $wide
        (local.set $difference (f32x4.sub (v128.load (local.get $left)) (v128.load (local.get $right))))
        (local.set $a (f32x4.add (local.get $a) (f32x4.mul (local.get $difference) (local.get $difference))))
        (local.set $difference
          (f32x4.sub (v128.load offset=16 (local.get $left)) (v128.load offset=16 (local.get $right))))
        (local.set $b (f32x4.add (local.get $b) (f32x4.mul (local.get $difference) (local.get $difference))))
        (local.set $difference
          (f32x4.sub (v128.load offset=32 (local.get $left)) (v128.load offset=32 (local.get $right))))
        (local.set $c (f32x4.add (local.get $c) (f32x4.mul (local.get $difference) (local.get $difference))))
        (local.set $difference
          (f32x4.sub (v128.load offset=48 (local.get $left)) (v128.load offset=48 (local.get $right))))
        (local.set $d (f32x4.add (local.get $d) (f32x4.mul (local.get $difference) (local.get $difference))))
        (local.set $right (i32.add (local.get $right) (i32.const 64)))
        (br_if $wide
          (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 64))) (local.get $wide_end)))))
    (block $done
      (br_if $done (i32.eq (local.get $left) (local.get $end)))
      (loop $narrow
        (local.set $difference (f32x4.sub (v128.load (local.get $left)) (v128.load (local.get $right))))
        (local.set $a (f32x4.add (local.get $a) (f32x4.mul (local.get $difference) (local.get $difference))))
        (local.set $right (i32.add (local.get $right) (i32.const 16)))
        (br_if $narrow (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 16))) (local.get $end)))))
    (call $sum_of_lanes
      (f32x4.add (f32x4.add (local.get $a) (local.get $b)) (f32x4.add (local.get $c) (local.get $d)))))

  (func $product (param $left i32) (param $right i32) (param $bytes i32) (result f32)
    (local $end i32) (local $wide_end i32)
    (local $a v128) (local $b v128) (local $c v128) (local $d v128)
    (local.set $end (i32.add (local.get $left) (local.get $bytes)))
    (local.set $wide_end (i32.add (local.get $left) (i32.and (local.get $bytes) (i32.const -64))))
    (block $wide_done
      (br_if $wide_done (i32.eq (local.get $left) (local.get $wide_end)))
      (loop $wide
        (local.set $a (f32x4.add (local.get $a)
          (f32x4.mul (v128.load (local.get $left)) (v128.load (local.get $right)))))
        (local.set $b (f32x4.add (local.get $b)
          (f32x4.mul (v128.load offset=16 (local.get $left)) (v128.load offset=16 (local.get $right)))))
        (local.set $c (f32x4.add (local.get $c)
          (f32x4.mul (v128.load offset=32 (local.get $left)) (v128.load offset=32 (local.get $right)))))
        (local.set $d (f32x4.add (local.get $d)
          (f32x4.mul (v128.load offset=48 (local.get $left)) (v128.load offset=48 (local.get $right)))))
        (local.set $right (i32.add (local.get $right) (i32.const 64)))
        (br_if $wide
          (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 64))) (local.get $wide_end)))))
    (block $done
      (br_if $done (i32.eq (local.get $left) (local.get $end)))
      (loop $narrow
        (local.set $a (f32x4.add (local.get $a)
          (f32x4.mul (v128.load (local.get $left)) (v128.load (local.get $right)))))
        (local.set $right (i32.add (local.get $right) (i32.const 16)))
        (br_if $narrow (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 16))) (local.get $end)))))
    (call $sum_of_lanes
      (f32x4.add (f32x4.add (local.get $a) (local.get $b)) (f32x4.add (local.get $c) (local.get $d)))))

  ;; The cosine of an f32 row that is not zero and a unit query. In f64, where no product overflows or loses its precision.
  (func $wide_cosine (param $row i32) (param $query i32) (param $bytes i32) (result f32)
    (local $end i32) (local $value f64) (local $product f64) (local $squares f64)
    (local.set $end (i32.add (local.get $row) (local.get $bytes)))
    (loop $next
      (local.set $value (f64.promote_f32 (f32.load (local.get $row))))
      (local.set $product (f64.add (local.get $product)
        (f64.mul (local.get $value) (f64.promote_f32 (f32.load (local.get $query))))))
      (local.set $squares (f64.add (local.get $squares) (f64.mul (local.get $value) (local.get $value))))
      (local.set $query (i32.add (local.get $query) (i32.const 4)))
      (br_if $next (i32.ne (local.tee $row (i32.add (local.get $row) (i32.const 4))) (local.get $end))))
    (f32.demote_f64 (f64.div (local.get $product) (f64.sqrt (local.get $squares)))))

  (func $sum_of_lanes (param $lanes v128) (result f32)
    (f32.add
      (f32.add (f32x4.extract_lane 0 (local.get $lanes)) (f32x4.extract_lane 1 (local.get $lanes)))
      (f32.add (f32x4.extract_lane 2 (local.get $lanes)) (f32x4.extract_lane 3 (local.get $lanes)))))

  ;; Numbers at `from` as f32 at `to`, `bytes` of them. Kinds: 1 Float16, 2 BFloat16, 3 Int8.
  (func $widen (export "widen") (param $kind i32) (param $from i32) (param $to i32) (param $bytes i32)
    (local $end i32) (local $lanes v128) (local $size v128) (local $fields v128) (local $sign v128)
    (local $rebias v128) (local $largest v128) (local $infinity v128)
    (local.set $end (i32.add (local.get $to) (local.get $bytes)))
    (if (i32.eq (local.get $kind) (i32.const 1))
      (then
        (local.set $fields (v128.const i32x4 0x0fffe000 0x0fffe000 0x0fffe000 0x0fffe000))
        (local.set $sign (v128.const i32x4 0x80000000 0x80000000 0x80000000 0x80000000))
        (local.set $rebias (v128.const f32x4 0x1p+112 0x1p+112 0x1p+112 0x1p+112))
        (local.set $largest (v128.const i32x4 0x0f7fe000 0x0f7fe000 0x0f7fe000 0x0f7fe000))
        (local.set $infinity (v128.const i32x4 0x7f800000 0x7f800000 0x7f800000 0x7f800000))
        (loop $halves
          ;; Sign, exponent and fraction go where f32 has them, and the exponent counts from 127 instead of 15.
          (local.set $lanes (i32x4.shl (v128.load16x4_u (local.get $from)) (i32.const 16)))
          (local.set $size (v128.and (i32x4.shr_u (local.get $lanes) (i32.const 3)) (local.get $fields)))
          (v128.store (local.get $to)
            (v128.or
              (v128.and (local.get $lanes) (local.get $sign))
              (v128.or
                (f32x4.mul (local.get $size) (local.get $rebias))
                (v128.and (i32x4.gt_s (local.get $size) (local.get $largest)) (local.get $infinity)))))
          (local.set $from (i32.add (local.get $from) (i32.const 8)))
          (br_if $halves (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 16))) (local.get $end))))
        (return)))
    (if (i32.eq (local.get $kind) (i32.const 2))
      (then
        (loop $brains
          (v128.store (local.get $to) (i32x4.shl (v128.load16x4_u (local.get $from)) (i32.const 16)))
          (v128.store offset=16 (local.get $to)
            (i32x4.shl (v128.load16x4_u offset=8 (local.get $from)) (i32.const 16)))
          (local.set $from (i32.add (local.get $from) (i32.const 16)))
          (br_if $brains (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 32))) (local.get $end))))
        (return)))
    (loop $bytes
      (local.set $lanes (v128.load8x8_s (local.get $from)))
      (v128.store (local.get $to) (f32x4.convert_i32x4_s (i32x4.extend_low_i16x8_s (local.get $lanes))))
      (v128.store offset=16 (local.get $to) (f32x4.convert_i32x4_s (i32x4.extend_high_i16x8_s (local.get $lanes))))
      (local.set $from (i32.add (local.get $from) (i32.const 8)))
      (br_if $bytes (i32.lt_u (local.tee $to (i32.add (local.get $to) (i32.const 32))) (local.get $end)))))

  ;; Whole numbers of 8 bits: their sums are exact, and fit up to 32,768 dimensions.
  (func $int8_squared_distance (param $left i32) (param $right i32) (param $bytes i32) (result f32)
    (local $end i32) (local $difference v128) (local $a v128) (local $b v128)
    (local.set $end (i32.add (local.get $left) (local.get $bytes)))
    (loop $next
      (local.set $difference (i16x8.sub (v128.load8x8_s (local.get $left)) (v128.load8x8_s (local.get $right))))
      (local.set $a (i32x4.add (local.get $a)
        (i32x4.dot_i16x8_s (local.get $difference) (local.get $difference))))
      (local.set $difference
        (i16x8.sub (v128.load8x8_s offset=8 (local.get $left)) (v128.load8x8_s offset=8 (local.get $right))))
      (local.set $b (i32x4.add (local.get $b)
        (i32x4.dot_i16x8_s (local.get $difference) (local.get $difference))))
      (local.set $right (i32.add (local.get $right) (i32.const 16)))
      (br_if $next (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 16))) (local.get $end))))
    (call $sum_of_counts (i32x4.add (local.get $a) (local.get $b))))

  (func $int8_product (param $left i32) (param $right i32) (param $bytes i32) (result f32)
    (local $end i32) (local $a v128) (local $b v128)
    (local.set $end (i32.add (local.get $left) (local.get $bytes)))
    (loop $next
      (local.set $a (i32x4.add (local.get $a)
        (i32x4.dot_i16x8_s (v128.load8x8_s (local.get $left)) (v128.load8x8_s (local.get $right)))))
      (local.set $b (i32x4.add (local.get $b)
        (i32x4.dot_i16x8_s
          (v128.load8x8_s offset=8 (local.get $left)) (v128.load8x8_s offset=8 (local.get $right)))))
      (local.set $right (i32.add (local.get $right) (i32.const 16)))
      (br_if $next (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 16))) (local.get $end))))
    (call $sum_of_counts (i32x4.add (local.get $a) (local.get $b))))

  (func $bits (param $bits v128) (result v128)
    (i32x4.extadd_pairwise_i16x8_u (i16x8.extadd_pairwise_i8x16_u (i8x16.popcnt (local.get $bits)))))

  (func $sum_of_counts (param $lanes v128) (result f32)
    (f32.convert_i32_s
      (i32.add
        (i32.add (i32x4.extract_lane 0 (local.get $lanes)) (i32x4.extract_lane 1 (local.get $lanes)))
        (i32.add (i32x4.extract_lane 2 (local.get $lanes)) (i32x4.extract_lane 3 (local.get $lanes))))))

  (func $hamming (param $left i32) (param $right i32) (param $bytes i32) (result f32)
    (local $end i32) (local $different v128)
    (local.set $end (i32.add (local.get $left) (local.get $bytes)))
    (loop $next
      (local.set $different (i32x4.add (local.get $different)
        (call $bits (v128.xor (v128.load (local.get $left)) (v128.load (local.get $right))))))
      (local.set $right (i32.add (local.get $right) (i32.const 16)))
      (br_if $next (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 16))) (local.get $end))))
    (call $sum_of_counts (local.get $different)))

  ;; 1 when they share no bit, also when neither has one: so Milvus has it.
  (func $jaccard (param $left i32) (param $right i32) (param $bytes i32) (result f32)
    (local $end i32) (local $both v128) (local $either v128) (local $shared f32)
    (local.set $end (i32.add (local.get $left) (local.get $bytes)))
    (loop $next
      (local.set $both (i32x4.add (local.get $both)
        (call $bits (v128.and (v128.load (local.get $left)) (v128.load (local.get $right))))))
      (local.set $either (i32x4.add (local.get $either)
        (call $bits (v128.or (v128.load (local.get $left)) (v128.load (local.get $right))))))
      (local.set $right (i32.add (local.get $right) (i32.const 16)))
      (br_if $next (i32.ne (local.tee $left (i32.add (local.get $left) (i32.const 16))) (local.get $end))))
    (local.set $shared (call $sum_of_counts (local.get $both)))
    (if (f32.eq (local.get $shared) (f32.const 0)) (then (return (f32.const 1))))
    (f32.sub (f32.const 1) (f32.div (local.get $shared) (call $sum_of_counts (local.get $either)))))

  ;; One over the length of each of `count` rows, 0 for a row of zeros. In f64, where no square is too large or small.
  (func (export "measure")
    (param $kind i32) (param $rows i32) (param $stride i32) (param $bytes i32) (param $wide i32)
    (param $count i32) (param $inverses i32)
    (local $at i32) (local $end i32) (local $lanes v128) (local $low v128) (local $high v128) (local $squares f64)
    (loop $next
      (local.set $at (local.get $rows))
      (if (local.get $kind)
        (then
          (call $widen (local.get $kind) (local.get $rows) (local.get $wide) (local.get $bytes))
          (local.set $at (local.get $wide))))
      (local.set $end (i32.add (local.get $at) (local.get $bytes)))
      (local.set $low (v128.const f64x2 0 0))
      (local.set $high (v128.const f64x2 0 0))
      (loop $sum
        (local.set $lanes (f64x2.promote_low_f32x4 (v128.load64_zero (local.get $at))))
        (local.set $low (f64x2.add (local.get $low) (f64x2.mul (local.get $lanes) (local.get $lanes))))
        (local.set $lanes (f64x2.promote_low_f32x4 (v128.load64_zero offset=8 (local.get $at))))
        (local.set $high (f64x2.add (local.get $high) (f64x2.mul (local.get $lanes) (local.get $lanes))))
        (br_if $sum (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))
      (local.set $low (f64x2.add (local.get $low) (local.get $high)))
      (local.set $squares (f64.add (f64x2.extract_lane 0 (local.get $low)) (f64x2.extract_lane 1 (local.get $low))))
      (f32.store (local.get $inverses)
        (if (result f32) (f64.eq (local.get $squares) (f64.const 0))
          (then (f32.const 0))
          (else (f32.min (f32.const 0x1.fffffep+127)
            (f32.demote_f64 (f64.div (f64.const 1) (f64.sqrt (local.get $squares))))))))
      (local.set $rows (i32.add (local.get $rows) (local.get $stride)))
      (local.set $inverses (i32.add (local.get $inverses) (i32.const 4)))
      (br_if $next (local.tee $count (i32.sub (local.get $count) (i32.const 1))))))

  ;; Scores of `count` > 0 rows: those whose numbers are at `picks`, or the first ones when it is 0.
  ;; With a `stride` of 0, the rows may lie anywhere: each pick is then two addresses, of a row and of its inverse length.
  ;; Metrics: 0 L2, 1 IP, 2 COSINE, 3 HAMMING, 4 JACCARD. Int8 is compared as it is; Float16 and BFloat16 are widened,
  ;; and the query must be already. `bytes` are those of the query, `inverse` is one over its length.
  (func (export "score")
    (param $metric i32) (param $kind i32) (param $rows i32) (param $stride i32) (param $inverses i32)
    (param $picks i32) (param $count i32) (param $query i32) (param $bytes i32) (param $inverse f32)
    (param $wide i32) (param $scores i32)
    (local $index i32) (local $row i32) (local $at i32) (local $score f32) (local $is_int8 i32) (local $is_short i32)
    (local $row_inverse f32) (local $inverse_at i32)
    (local.set $is_int8 (i32.eq (local.get $kind) (i32.const 3)))
    (local.set $is_short (i32.and (i32.ne (local.get $kind) (i32.const 0)) (i32.eqz (local.get $is_int8))))
    (loop $next
      (if (local.get $stride)
        (then
          (local.set $row (local.get $index))
          (if (local.get $picks)
            (then (local.set $row
              (i32.load (i32.add (local.get $picks) (i32.shl (local.get $index) (i32.const 2)))))))
          (local.set $at (i32.add (local.get $rows) (i32.mul (local.get $row) (local.get $stride))))
          (local.set $inverse_at (i32.add (local.get $inverses) (i32.shl (local.get $row) (i32.const 2)))))
        (else
          (local.set $at (i32.add (local.get $picks) (i32.shl (local.get $index) (i32.const 3))))
          (local.set $inverse_at (i32.load offset=4 (local.get $at)))
          (local.set $at (i32.load (local.get $at)))))
      (if (local.get $is_short)
        (then
          (call $widen (local.get $kind) (local.get $at) (local.get $wide) (local.get $bytes))
          (local.set $at (local.get $wide))))
      (block $scored
        (block $jaccard (block $hamming (block $product (block $distance
          (br_table $distance $product $product $hamming $jaccard (local.get $metric)))
          ;; $distance
          (local.set $score
            (if (result f32) (local.get $is_int8)
              (then (call $int8_squared_distance (local.get $at) (local.get $query) (local.get $bytes)))
              (else (call $squared_distance (local.get $at) (local.get $query) (local.get $bytes)))))
          (br $scored))
          ;; $product
          (local.set $score
            (if (result f32) (local.get $is_int8)
              (then (call $int8_product (local.get $at) (local.get $query) (local.get $bytes)))
              (else (call $product (local.get $at) (local.get $query) (local.get $bytes)))))
          (br_if $scored (i32.eq (local.get $metric) (i32.const 1)))
          (local.set $row_inverse (f32.load (local.get $inverse_at)))
          (local.set $score (f32.mul (f32.mul (local.get $score) (local.get $inverse)) (local.get $row_inverse)))
          ;; Near the limits of f32, a row's product and inverse length overflow or become subnormal. No Int8 row gets there.
          (if (i32.or
                (f32.gt (local.get $row_inverse) (f32.const 0x1p+110))
                (i32.and
                  (f32.lt (local.get $row_inverse) (f32.const 0x1p-126)) (f32.gt (local.get $row_inverse) (f32.const 0))))
            (then (local.set $score (call $wide_cosine (local.get $at) (local.get $query) (local.get $bytes)))))
          ;; Rounding must not make a vector more than equal to itself.
          (local.set $score (f32.max (f32.const -1) (f32.min (f32.const 1) (local.get $score))))
          (br $scored))
          ;; $hamming
          (local.set $score (call $hamming (local.get $at) (local.get $query) (local.get $bytes)))
          (br $scored))
        ;; $jaccard
        (local.set $score (call $jaccard (local.get $at) (local.get $query) (local.get $bytes))))
      (f32.store (i32.add (local.get $scores) (i32.shl (local.get $index) (i32.const 2))) (local.get $score))
      (br_if $next
        (i32.lt_u (local.tee $index (i32.add (local.get $index) (i32.const 1))) (local.get $count)))))

  ;; Applies a fixed pseudorandom rotation to the f32 vector at `from`, whose `bytes` are a multiple of 32. Each stage flips
  ;; random signs, and interleaves the sums and differences of the two halves. The stages alternate between `from` and `to`,
  ;; so an even number of them leaves the result at `from`. Each stage multiplies the length by the square root of 2.
  (func (export "rotate") (param $from i32) (param $to i32) (param $bytes i32) (param $stages i32)
    (local $half i32) (local $at i32) (local $out i32) (local $random v128) (local $a v128) (local $b v128) (local $sum v128)
    (local.set $half (i32.shr_u (local.get $bytes) (i32.const 1)))
    (local.set $random (v128.const i32x4 0x243f6a88 0x85a308d3 0x13198a2e 0x03707344))
    (loop $stage
      (local.set $at (local.get $from))
      (local.set $out (local.get $to))
      (loop $next
        ;; Xorshift32 in each lane.
        (local.set $random (v128.xor (local.get $random) (i32x4.shl (local.get $random) (i32.const 13))))
        (local.set $random (v128.xor (local.get $random) (i32x4.shr_u (local.get $random) (i32.const 17))))
        (local.set $random (v128.xor (local.get $random) (i32x4.shl (local.get $random) (i32.const 5))))
        (local.set $a (v128.xor (v128.load (local.get $at)) (i32x4.shl (local.get $random) (i32.const 31))))
        (local.set $b (v128.load (i32.add (local.get $at) (local.get $half))))
        (local.set $sum (f32x4.add (local.get $a) (local.get $b)))
        (local.set $b (f32x4.sub (local.get $a) (local.get $b)))
        (v128.store (local.get $out)
          (i8x16.shuffle 0 1 2 3 16 17 18 19 4 5 6 7 20 21 22 23 (local.get $sum) (local.get $b)))
        (v128.store offset=16 (local.get $out)
          (i8x16.shuffle 8 9 10 11 24 25 26 27 12 13 14 15 28 29 30 31 (local.get $sum) (local.get $b)))
        (local.set $out (i32.add (local.get $out) (i32.const 32)))
        (br_if $next (i32.ne
          (local.tee $at (i32.add (local.get $at) (i32.const 16))) (i32.add (local.get $from) (local.get $half)))))
      (local.set $at (local.get $from))
      (local.set $from (local.get $to))
      (local.set $to (local.get $at))
      (br_if $stage (local.tee $stages (i32.sub (local.get $stages) (i32.const 1))))))

  ;; Lower bounds of the distances of `count` > 0 groups of 16 rows, from their one-bit codes. sign-quantizer.ts defines the
  ;; layout and the formula. Reads 16 bits per group at `masks`, and writes 16 `bounds` and their minimum. A row whose bit is
  ;; clear gets infinity, and one whose bound overflows gets minus infinity. A group without a set bit gets only its minimum.
  (func (export "estimate")
    (param $group i32) (param $count i32) (param $code_bytes i32) (param $masks i32) (param $minima i32) (param $bounds i32)
    (param $tables i32) (param $constant f32) (param $weight f32) (param $step f32) (param $offset f32) (param $margin f32)
    (local $at i32) (local $end i32) (local $table i32) (local $mask i32) (local $quarter i32) (local $nibble v128)
    (local $a v128) (local $b v128) (local $low v128) (local $high v128) (local $least v128) (local $infinity v128)
    ;; Derived from a parameter, so that V8 keeps these in registers instead of rebuilding constants inside the loops.
    (local.set $nibble (i8x16.splat (i32.or (i32.const 15) (i32.eqz (local.get $count)))))
    (local.set $infinity (i32x4.splat (i32.or (i32.const 0x7f800000) (i32.eqz (local.get $count)))))
    (loop $groups
      (local.set $least (local.get $infinity))
      (local.set $end (i32.add (local.tee $at (local.get $group)) (local.get $code_bytes)))
      (if (local.tee $mask (i32.load16_u (local.get $masks))) (then
        (local.set $table (local.get $tables))
        (local.set $low (local.tee $high (v128.const i64x2 0 0)))
        (loop $codes
          (local.set $a (v128.load (local.get $at)))
          (local.set $b (v128.load offset=16 (local.get $at)))
          (local.set $a (i8x16.add
            (i8x16.add
              (i8x16.swizzle (v128.load offset=0 (local.get $table)) (v128.and (local.get $a) (local.get $nibble)))
              (i8x16.swizzle (v128.load offset=16 (local.get $table))
                (v128.and (i16x8.shr_u (local.get $a) (i32.const 4)) (local.get $nibble))))
            (i8x16.add
              (i8x16.swizzle (v128.load offset=32 (local.get $table)) (v128.and (local.get $b) (local.get $nibble)))
              (i8x16.swizzle (v128.load offset=48 (local.get $table))
                (v128.and (i16x8.shr_u (local.get $b) (i32.const 4)) (local.get $nibble))))))
          (local.set $low (i16x8.add (local.get $low) (i16x8.extend_low_i8x16_u (local.get $a))))
          (local.set $high (i16x8.add (local.get $high) (i16x8.extend_high_i8x16_u (local.get $a))))
          (local.set $table (i32.add (local.get $table) (i32.const 64)))
          (br_if $codes (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 32))) (local.get $end))))
        (local.set $quarter (i32.const 0))
        (loop $quarters
          (local.set $at (i32.add (local.get $end) (local.get $quarter)))
          (local.set $a (f32x4.add (f32x4.splat (local.get $offset))
            (f32x4.mul (f32x4.splat (local.get $step)) (f32x4.convert_i32x4_s (i32x4.extend_low_i16x8_u (local.get $low))))))
          (local.set $a (f32x4.sub
            (f32x4.add (f32x4.splat (local.get $constant))
              (f32x4.mul (v128.load (local.get $at)) (f32x4.splat (local.get $weight))))
            (f32x4.add (f32x4.mul (v128.load offset=64 (local.get $at)) (local.get $a))
              (f32x4.mul (v128.load offset=128 (local.get $at)) (f32x4.splat (local.get $margin))))))
          (local.set $a
            (v128.bitselect (local.get $a) (f32x4.neg (local.get $infinity)) (f32x4.lt (local.get $a) (local.get $infinity))))
          (local.set $a (v128.bitselect (local.get $infinity) (local.get $a)
            (i32x4.eq (v128.and (i32x4.splat (local.get $mask)) (v128.const i32x4 1 2 4 8)) (v128.const i64x2 0 0))))
          (v128.store (i32.add (local.get $bounds) (local.get $quarter)) (local.get $a))
          (local.set $least (f32x4.pmin (local.get $least) (local.get $a)))
          ;; Move the sums and bits of the next four rows to the front.
          (local.set $low (i8x16.shuffle 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 (local.get $low) (local.get $high)))
          (local.set $high (i8x16.shuffle 8 9 10 11 12 13 14 15 0 1 2 3 4 5 6 7 (local.get $high) (local.get $high)))
          (local.set $mask (i32.shr_u (local.get $mask) (i32.const 4)))
          (br_if $quarters (i32.ne (local.tee $quarter (i32.add (local.get $quarter) (i32.const 16))) (i32.const 64))))))
      (local.set $least (f32x4.pmin (local.get $least)
        (i8x16.shuffle 8 9 10 11 12 13 14 15 0 1 2 3 4 5 6 7 (local.get $least) (local.get $least))))
      (v128.store32_lane 0 (local.get $minima)
        (f32x4.pmin (local.get $least) (i64x2.shr_u (local.get $least) (i32.const 32))))
      (local.set $group (i32.add (local.get $end) (i32.const 192)))
      (local.set $masks (i32.add (local.get $masks) (i32.const 2)))
      (local.set $minima (i32.add (local.get $minima) (i32.const 4)))
      (local.set $bounds (i32.add (local.get $bounds) (i32.const 64)))
      (br_if $groups (local.tee $count (i32.sub (local.get $count) (i32.const 1))))))

  ;; Tests the i64 or f64 values from address 0 up to `end`, a multiple of 32, against the two inclusive bounds at `end`.
  ;; Writes the byte `inside` or `outside` for each. Filters call this on a memory of their own.
  (func (export "range") (param $is_long i32) (param $end i32) (param $truths i32) (param $inside i32) (param $outside i32)
    (local $at i32) (local $low v128) (local $high v128) (local $yes v128) (local $no v128) (local $a v128) (local $b v128)
    (local.set $low (v128.load64_splat (local.get $end)))
    (local.set $high (v128.load64_splat offset=8 (local.get $end)))
    (local.set $yes (i8x16.splat (local.get $inside)))
    (local.set $no (i8x16.splat (local.get $outside)))
    (loop $next
      (local.set $a (v128.load (local.get $at)))
      (local.set $b (v128.load offset=16 (local.get $at)))
      (if (local.get $is_long)
        (then
          (local.set $a (v128.and (i64x2.ge_s (local.get $a) (local.get $low)) (i64x2.le_s (local.get $a) (local.get $high))))
          (local.set $b (v128.and (i64x2.ge_s (local.get $b) (local.get $low)) (i64x2.le_s (local.get $b) (local.get $high)))))
        (else
          (local.set $a (v128.and (f64x2.ge (local.get $a) (local.get $low)) (f64x2.le (local.get $a) (local.get $high))))
          (local.set $b (v128.and (f64x2.ge (local.get $b) (local.get $low)) (f64x2.le (local.get $b) (local.get $high))))))
      ;; Narrow the four masks from eight bytes to one.
      (local.set $a (i16x8.narrow_i32x4_s (local.get $a) (local.get $b)))
      (local.set $a (i16x8.narrow_i32x4_s (local.get $a) (local.get $a)))
      (v128.store32_lane 0 (local.get $truths)
        (v128.bitselect (local.get $yes) (local.get $no) (i8x16.narrow_i16x8_s (local.get $a) (local.get $a))))
      (local.set $truths (i32.add (local.get $truths) (i32.const 4)))
      (br_if $next (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 32))) (local.get $end)))))
)
