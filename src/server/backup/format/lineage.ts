/** How the histories in a backup location descend from one another. */

import { isoTime } from '../../../base/display/iso-time.ts'
import type { HistoryParent } from '../../../base/history-parent.ts'
import { byCluster, type StoredBackup } from './retention-rules.ts'

type Relative = { readonly clusterId: string; readonly time: string; readonly reason: string }

export type Lineage = { readonly parent: Relative | null; readonly successors: readonly Relative[] }

export function lineageOf(backups: readonly StoredBackup[], clusterId: string): Lineage {
  let parent: Relative | null = null
  const successors: Relative[] = []
  for (const [id, own] of byCluster(backups)) {
    const link = own.at(-1)?.manifest?.history?.parent
    if (link && id === clusterId) parent = relative(link.id, link)
    if (link?.id === clusterId) successors.push(relative(id, link))
  }
  return { parent, successors }
}

function relative(clusterId: string, { timeMs, reason }: HistoryParent): Relative {
  return { clusterId, time: isoTime(timeMs), reason }
}

export function describeLineage({ parent, successors }: Lineage): readonly string[] {
  const show = ({ clusterId, time, reason }: Relative): string => `${clusterId} at ${time}, because ${reason}`
  return [
    ...(parent === null ? [] : [`branched from ${show(parent)}`]),
    ...successors.map((one) => `succeeded by ${show(one)}`),
  ]
}

export function successorWarnings(backups: readonly StoredBackup[], clusterId: string): string {
  return describeLineage({ ...lineageOf(backups, clusterId), parent: null })
    .map((line) => `warning: cluster ${clusterId} was ${line}; --cluster selects that history\n`)
    .join('')
}

/** `option` is the flag or option that selects a history. */
export function describeChoices(
  backups: readonly StoredBackup[],
  ids: readonly string[],
  option = '--cluster',
): string {
  const clusters = byCluster(backups)
  const choices = ids.map((id) => {
    const origin = describeLineage({ ...lineageOf(backups, id), successors: [] })
    return `${option} ${id} (${[`newest backup ${clusters.get(id)?.at(-1)?.name}`, ...origin].join('; ')})`
  })
  return choices.join(' or ')
}
