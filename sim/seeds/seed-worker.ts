/** A child process of `npm run sim -- --jobs N`. It receives seeds, returns their outcomes, and exits with its parent. */
import { outcomeOf, type SeedRequest } from './seed-runner.ts'

// Exit even in the middle of a seed, because no parent is left to receive the outcome.
process.on('disconnect', () => process.exit())
process.on('message', (order) => {
  const { seed, limits } = order as SeedRequest
  outcomeOf(seed, limits).then(
    (outcome) => process.send?.(outcome),
    (error: unknown) => {
      // This is not a seed failure. The parent reports the exit of this process.
      console.error(error)
      process.exit(1)
    },
  )
})
