/** The state of automatic balancing, the nodes that it may replace, and the replicas that are moving. */
import { type ComponentChildren, h } from 'preact'
import { STALL_NOTICE_MS } from './cluster-cards.ts'
import { formatBytes, formatDuration, MISSING } from './format.ts'
import type { BalancingView, DashboardState, ReplicaMoveView } from './state.ts'
import { badge, card, type Tone, table } from './widgets.ts'

const TONES: Readonly<Record<BalancingView['state'], Tone>> = {
  balanced: 'good',
  moving: 'active',
  waiting: 'warning',
  paused: 'neutral',
  off: 'neutral',
  unknown: 'neutral',
}

export function balancingCard({ balancing, replicaMoves, changes }: DashboardState): ComponentChildren {
  const notes = [...(balancing?.unreachable ?? []).map(forecastText), ...changes]
  return card(
    'Balancing',
    balancing?.mode === 'repair' ? 'repair only' : '',
    balancing !== null &&
      h('p', { class: 'state' }, badge(TONES[balancing.state], balancing.state), balancing.detail),
    notes.map((note) => h('p', { class: 'empty' }, note)),
    table({
      label: 'Replica moves',
      rows: replicaMoves,
      empty: changes.length === 0 ? 'No replicas are moving.' : '',
      columns: [
        { title: 'Group', cell: ({ group }) => group },
        { title: 'From', cell: ({ from }) => from ?? MISSING },
        { title: 'To', cell: ({ to }) => to },
        { title: 'State', cell: moveState },
        { title: 'Copied', isNumeric: true, cell: ({ snapshotBytes }) => formatBytes(snapshotBytes) },
      ],
    }),
  )
}

function forecastText({
  nodeId,
  forMs,
  replicas,
  rebuildInMs,
}: BalancingView['unreachable'][number]): string {
  const lead = `${nodeId} has been unreachable for ${formatDuration(forMs)}`
  const held = replicas === 1 ? '1 replica' : `${replicas} replicas`
  if (replicas === 0) return `${lead} and holds no replicas.`
  if (rebuildInMs === null) return `${lead}; ${held} will not be rebuilt automatically.`
  if (rebuildInMs === 0) return `${lead}; ${held} left to rebuild.`
  return `${lead}; ${held} will be rebuilt in ${formatDuration(rebuildInMs)} if there is a spare node.`
}

function moveState({ snapshotBytes, stalledMs, views }: ReplicaMoveView): ComponentChildren {
  if (stalledMs >= STALL_NOTICE_MS) return badge('warning', `stalled for ${formatDuration(stalledMs)}`)
  if (views) return badge('active', 'loading tables')
  return badge('active', snapshotBytes === null ? 'catching up' : 'copying a snapshot')
}
