/**
 * Orders the jobs of `npm test` and `npm run test:long` so that two cores stay busy.
 *
 * Jobs that depend on real time mostly wait, but fail if they are starved, so at most two of them run at once. A third
 * worker fills the idle CPU time with the other jobs, and the first two join it when their own queue is empty.
 */
const REAL_TIME_WORKERS = 2

/** Runs each job once, in the given order within its kind. `run` reports failures itself and must not reject. */
export async function runJobs<Job extends { readonly isRealTime: boolean }>(
  jobs: readonly Job[],
  run: (job: Job) => Promise<void>,
): Promise<void> {
  const realTime = jobs.filter((job) => job.isRealTime).values()
  const background = jobs.filter((job) => !job.isRealTime).values()
  const work = async (...queues: readonly Iterable<Job>[]): Promise<void> => {
    for (const queue of queues) for (const job of queue) await run(job)
  }
  const workers = Array.from({ length: REAL_TIME_WORKERS }, () => work(realTime, background))
  await Promise.all([...workers, work(background)])
}
