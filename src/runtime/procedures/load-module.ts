/** Loads the procedure module into the views' thread. */

import {
  createRunner,
  describeProcedures,
  findProcedures,
} from '../../api/operations/procedures/procedure-module.ts'
import type { Logger } from '../../env/logger.ts'
import { type ModuleInfo, type ProcedureRunner, WITHOUT_MODULE } from '../../server/views/procedure-module.ts'
import { CodeMarker } from './code-marker.ts'
import { importModule, OWN_FILES } from './import-module.ts'
import type { ModuleOrder, ModuleReport } from './procedure-supervisor.ts'
import { showThrown, ThreadHost } from './thread-host.ts'

type Loaded = { readonly runner: ProcedureRunner; readonly module: ModuleInfo }

/** Never rejects. The report has the `problem` of a broken module. */
export async function loadModule(
  order: ModuleOrder,
  logger: Logger,
  report: (report: ModuleReport) => void,
): Promise<ProcedureRunner> {
  const { runner, module } = await load(order, logger)
  report({ module })
  return runner
}

async function load({ file, problem, marker, bans }: ModuleOrder, logger: Logger): Promise<Loaded> {
  if (problem !== null) return unloaded(problem)
  const host = new ThreadHost(new CodeMarker(marker), bans, logger)
  try {
    const { exports, hash } = await host.asModule(() => importModule(file))
    const codes = findProcedures(exports)
    host.names = [...codes.keys()]
    return {
      runner: createRunner(codes, host),
      module: { hash, procedures: describeProcedures(codes), problem },
    }
  } catch (error) {
    return unloaded(withoutOwnFrames(showThrown(error)))
  }
}

function unloaded(problem: string): Loaded {
  return { runner: WITHOUT_MODULE, module: { hash: null, procedures: [], problem } }
}

/** Keeps the message of a stack, and its frames in the module's own files. */
function withoutOwnFrames(stack: string): string {
  const isOwn = (line: string): boolean =>
    /^\s+at /.test(line) && (line.includes(OWN_FILES) || !line.includes('file:'))
  return stack
    .split('\n')
    .filter((line) => !isOwn(line))
    .join('\n')
    .replace(/^Error: /, '')
}
