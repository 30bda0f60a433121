/** Gives the views of a simulated node a procedure module, which is a plain object of the results of `procedure()`. */

import {
  createRunner,
  describeProcedures,
  findProcedures,
} from '../../src/api/operations/procedures/procedure-module.ts'
import type { Clock } from '../../src/env/clock.ts'
import type { ProcedureHost } from '../../src/env/procedures.ts'
import type { Random } from '../../src/env/random.ts'
import type { TableViews } from '../../src/server/views/table-views.ts'
import type { ViewHost } from '../../src/server/views/view-host.ts'

/** The chance that a long call lets other events run, and then has its next statement deferred. */
const SLICE_END_CHANCE = 0.25

/** Nothing here can stop faulty code, so the module must neither loop nor leave a rejection unhandled. */
export function addProcedures(
  views: TableViews,
  viewHost: ViewHost,
  module: object,
  clock: Clock,
  random: Random,
): void {
  const host: ProcedureHost = {
    drive: (task) =>
      new Promise((resolve, reject) => {
        // The scheduler runs all microtasks between two events.
        const step = (): void => {
          try {
            const next = task.next()
            if (next.done === true) resolve(next.value)
            else clock.setTimer(0, step)
          } catch (error) {
            reject(error as Error)
          }
        }
        clock.setTimer(0, step)
      }),
    isSliceOver: () => random.next() < SLICE_END_CHANCE,
    start(_run, code) {
      code()
      return () => {}
    },
    awaitRejections: () => {},
    refusalOf: () => null,
    report: () => {},
  }
  const codes = findProcedures(module)
  viewHost.procedures = createRunner(codes, host)
  const procedureModule = {
    hash: [...codes.keys()].join(),
    procedures: describeProcedures(codes),
    problem: null,
  }
  Object.assign(views, { procedureModule })
}
