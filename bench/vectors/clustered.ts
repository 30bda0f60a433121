/**
 * Seeded synthetic vectors: a Gaussian mixture in a few latent dimensions, projected linearly and with a little noise.
 * Real embeddings also have a low intrinsic dimension; independent components would defeat every graph index.
 */
import { createSimRandom } from '../../sim/world/random.ts'

export const CLUSTERED_DIMENSION = 128
const LATENT_DIMENSION = 24
const CLUSTERS = 64
/** The standard deviation within a cluster. That of the centres is 1, so neighbouring clusters overlap. */
const SPREAD = 0.6
const NOISE = 0.1

/** The same seed gives the same vectors, so a smaller set is a prefix of a larger one. */
export function clusteredVectors(
  seed: string,
  count: number,
  dimension: number = CLUSTERED_DIMENSION,
): Float32Array {
  const shape = normalSource('shape')
  const centres = Float64Array.from({ length: CLUSTERS * LATENT_DIMENSION }, shape)
  const projection = Float64Array.from(
    { length: dimension * LATENT_DIMENSION },
    () => shape() / Math.sqrt(LATENT_DIMENSION),
  )
  const random = createSimRandom(seed)
  const normal = normalSource(`${seed} offsets`)
  const latent = new Float64Array(LATENT_DIMENSION)
  const vectors = new Float32Array(count * dimension)
  for (let row = 0; row < count; row++) {
    const centre = random.below(CLUSTERS) * LATENT_DIMENSION
    for (let at = 0; at < LATENT_DIMENSION; at++)
      latent[at] = (centres[centre + at] as number) + SPREAD * normal()
    for (let component = 0; component < dimension; component++) {
      let sum = NOISE * (2 * random.next() - 1)
      for (let at = 0; at < LATENT_DIMENSION; at++)
        sum += (projection[component * LATENT_DIMENSION + at] as number) * (latent[at] as number)
      vectors[row * dimension + component] = sum
    }
  }
  return vectors
}

/** The Box-Muller transform. */
function normalSource(seed: string): () => number {
  const random = createSimRandom(seed)
  return () => Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next())
}
