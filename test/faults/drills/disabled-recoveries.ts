/**
 * For each drill, the edits that disable the recovery which it rehearses. When Node.js preloads this module, it applies the edits
 * of the drill that DISABLED_RECOVERY names.
 */
import { type Edit, edit } from '../../../sim/mutants/mutant.ts'
import type { FaultDrillName } from '../../../src/drills/drill-plan.ts'
import { editOnLoad } from '../../support/edit-on-load.ts'

/** `failure` matches the reason that the drill must give. */
type DisabledRecovery = { readonly edits: readonly Edit[]; readonly failure: RegExp }

const HANDOVER = 'src/replica/group/handover.ts'
const KEEPS_LEADING = /to see leaders other than/

export const DISABLED_RECOVERIES: Readonly<Record<FaultDrillName, DisabledRecovery>> = {
  corruption: {
    edits: [
      edit(
        'src/replica/repair/reopen-replica.ts',
        'await makeSuccessor(context, replica)',
        'await Promise.reject(fault.error)',
      ),
    ],
    failure: /to become healthy/,
  },
  'full-disk': {
    edits: [edit('src/replica/repair/log-reopener.ts', 'await log.reopen()', 'throw log.status.error')],
    failure: /to become healthy/,
  },
  'slow-disk': {
    edits: [edit(HANDOVER, 'offer(): boolean {', 'offer(): boolean { return false')],
    failure: KEEPS_LEADING,
  },
  'hung-disk': {
    edits: [
      edit(HANDOVER, 'offer(): boolean {', 'offer(): boolean { return false'),
      edit(HANDOVER, 'resign(): boolean {', 'resign(): boolean { return false'),
    ],
    failure: KEEPS_LEADING,
  },
  // Only the last leader may start an election.
  partition: {
    edits: [
      edit(
        'src/raft/election.ts',
        'function campaign(core: Core): void {',
        'function campaign(core: Core): void { if (otherVoters(core).length > 0 && core.vote !== core.id) return',
      ),
    ],
    failure: KEEPS_LEADING,
  },
  'lost-connection': {
    edits: [edit('src/client/connection-watch.ts', '() => this.#checkAll()', '() => {}')],
    failure: /to succeed on new connections|a call failed/,
  },
  'wrong-clock': {
    edits: [
      edit(
        'src/replica/transport/logical-clock.ts',
        'this.decidesOffset() ? offsetMs :',
        'false ? offsetMs :',
      ),
    ],
    failure: /to succeed after the clock was set back/,
  },
  'dead-node': {
    edits: [
      edit(
        'src/state/cluster/replicas.ts',
        '  let next = catalog\n  for (const record',
        '  let next = catalog\n  if (catalog.nodes.length > 3) return next\n  for (const record',
      ),
    ],
    failure: /is removed|to become healthy/,
  },
}

const drill = process.env['DISABLED_RECOVERY'] as FaultDrillName | undefined
if (drill !== undefined) editOnLoad(DISABLED_RECOVERIES[drill].edits)
