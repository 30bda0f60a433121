/** Runs one of the data commands. The result goes to standard output, and notes about it to standard error. */
import { showJson } from '../../api/browse/display.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { showText } from '../../base/display/show-bytes.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import type { NodeFlags } from '../commands/node-flags.ts'
import { findNode } from '../find-node.ts'
import { reportError } from '../report-error.ts'
import { cancelRead, showActivity } from './activity-views.ts'
import { type ChangeFlags, changeRows } from './change-rows.ts'
import { openSession } from './cli-session.ts'
import { describeCollection, listCollections, queryRows, searchRows } from './collection-views.ts'
import { scanKeys, showKey } from './key-views.ts'
import { listJobs, listQueues, retryJobs, setPaused, showQueue } from './queue-views.ts'
import type { ViewFlags } from './view.ts'

const VIEWS = {
  'collections list': { what: 'cannot list the collections', view: listCollections },
  'collections describe': { what: 'cannot describe the collection', view: describeCollection },
  'collections query': { what: 'cannot query the collection', view: queryRows },
  'collections search': { what: 'cannot search the collection', view: searchRows },
  'collections update': { what: 'cannot update the rows', view: 'update' as const },
  'collections delete': { what: 'cannot delete the rows', view: 'delete' as const },
  'keys scan': { what: 'cannot scan the keys', view: scanKeys },
  'keys show': { what: 'cannot show the key', view: showKey },
  'queues list': { what: 'cannot list the queues', view: listQueues },
  'queues show': { what: 'cannot show the queue', view: showQueue },
  'queues pause': { what: 'cannot pause the queue', view: setPaused.bind(null, true) },
  'queues resume': { what: 'cannot resume the queue', view: setPaused.bind(null, false) },
  'queues jobs': { what: 'cannot list the jobs', view: listJobs },
  'queues retry': { what: 'cannot retry', view: retryJobs },
  top: { what: 'cannot show the activity', view: showActivity },
  cancel: { what: 'cannot cancel the call', view: cancelRead },
}

export type DataAction = keyof typeof VIEWS

export type DataFlags = NodeFlags &
  ChangeFlags &
  ViewFlags & { readonly json?: true; readonly database?: string; readonly db?: string }

export async function runDataCommand(
  action: DataAction,
  argument: string | undefined,
  flags: DataFlags,
  context: CommandContext,
): Promise<number> {
  const { what, view } = VIEWS[action]
  try {
    const session = await openSession(await findNode(flags, context), flags)
    const running =
      typeof view === 'string'
        ? changeRows(view, session.call, argument ?? '', flags, context)
        : view(session.call, argument, flags, session.send)
    const { json, text, note } = await running.finally(() => session.close())
    context.write(flags.json ? `${showJson(json)}\n` : text)
    if (!flags.json && note !== undefined) context.writeError(`${note}\n`)
    return EXIT_OK
  } catch (error) {
    if (error instanceof HoldfastError) {
      const hint = error.hint === undefined ? '' : `  ${error.hint}\n`
      context.writeError(`holdfast: ${what}: ${error.code}: ${showText(error.message)}\n${hint}`)
    } else reportError(context, what, error)
    return EXIT_FAILED
  }
}
