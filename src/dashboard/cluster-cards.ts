/** The nodes, the groups with their slots, and the slot migrations. */
import { type ComponentChildren, h } from 'preact'
import { formatBytes, formatCount, formatDuration, formatLatency, MISSING } from './format.ts'
import type { DashboardState, GroupView, MoveView, NodeDetails, NodeView } from './state.ts'
import { badge, type Column, card, named, type Tone, table } from './widgets.ts'

const SLOT_COUNT = 16_384
const SERIES_COLOURS = 6
export const STALL_NOTICE_MS = 10_000
const NODE_TONES: Readonly<Record<string, Tone>> = {
  serving: 'good',
  unreachable: 'critical',
  'needs-operator': 'critical',
}

export function nodesCard({ nodes, groups, servedBy, isEmbedded }: DashboardState): ComponentChildren {
  const leads = ({ id }: NodeView): number => groups.filter(({ leader }) => leader === id).length
  const hosts = ({ id }: NodeView): number =>
    groups.filter(({ replicas }) => replicas.some(({ node }) => node === id)).length
  const zoneColumn: Column<NodeView> = { title: 'Zone', cell: ({ zone }) => zone ?? MISSING }
  return card(
    'Nodes',
    isEmbedded ? '' : `round trips from ${servedBy}`,
    table({
      label: 'Nodes',
      rows: nodes,
      empty: 'This node has not joined a cluster yet.',
      columns: [
        { title: 'Node', cell: ({ id }) => named(id, '') },
        { title: 'State', cell: ({ state }) => badge(NODE_TONES[state] ?? 'warning', state) },
        { title: 'Redis address', cell: ({ redis }) => redis ?? MISSING },
        {
          title: 'Roles',
          cell: ({ roles, isGatewayOnly }) => (isGatewayOnly ? 'gateway only' : roles.join(', ')),
        },
        ...(nodes.some(({ zone }) => zone !== null) ? [zoneColumn] : []),
        { title: 'Version', cell: ({ details }) => details?.version ?? MISSING },
        { title: 'Leaders', isNumeric: true, cell: leads },
        { title: 'Replicas', isNumeric: true, cell: hosts },
        { title: 'Clients', isNumeric: true, cell: ({ details }) => formatCount(details?.connections) },
        { title: 'Memory', isNumeric: true, cell: ({ details }) => formatBytes(details?.memoryBytes) },
        { title: 'Disk available', isNumeric: true, cell: ({ details }) => diskSpace(details) },
        { title: 'WAL sync', isNumeric: true, cell: ({ details }) => formatLatency(details?.syncMs) },
        { title: 'Round trip', isNumeric: true, cell: ({ roundTripMs }) => formatLatency(roundTripMs) },
        { title: 'Uptime', isNumeric: true, cell: ({ details }) => formatDuration(details?.uptimeMs) },
      ],
    }),
  )
}

function diskSpace(details: NodeDetails | null): string {
  if (details === null || details.totalBytes === 0) return MISSING
  return `${formatBytes(details.availableBytes)} (${Math.round((100 * details.availableBytes) / details.totalBytes)}%)`
}

export function groupsCard(state: DashboardState): ComponentChildren {
  const { groups } = state
  return card(
    'Groups',
    `${formatCount(SLOT_COUNT)} hash slots`,
    slotMap(state),
    table({
      label: 'Groups',
      rows: groups,
      empty: 'There are no groups yet.',
      columns: [
        { title: 'Group', cell: groupName },
        {
          title: 'Leader',
          cell: ({ leader }) => (leader === null ? badge('critical', 'no leader') : named(leader, '')),
        },
        { title: 'Replicas', cell: (group) => replicaBadges(group, state) },
        { title: 'Slots', cell: ({ slots }) => slotRanges(slots) },
        ...(groups.some(({ buckets }) => buckets)
          ? [
              {
                title: 'Buckets',
                isNumeric: true as const,
                cell: ({ buckets }: GroupView) => formatCount(buckets?.length),
              },
            ]
          : []),
        { title: 'Keys', isNumeric: true, cell: ({ keys }) => formatCount(keys) },
        { title: 'Term', isNumeric: true, cell: ({ term }) => formatCount(term) },
        { title: 'Commit index', isNumeric: true, cell: ({ commit }) => formatCount(commit) },
      ],
    }),
  )
}

function colourOf(group: number): string {
  return `series-${(group - 1) % SERIES_COLOURS}`
}

function groupName({ id }: GroupView): ComponentChildren {
  return h('span', { class: `name swatch ${id === 0 ? '' : colourOf(id)}` }, id === 0 ? '0 (control)' : id)
}

function slotRanges(slots: GroupView['slots']): string {
  const ranges = slots.map(([first, last]) => (first === last ? `${first}` : `${first}–${last}`))
  return ranges.length > 3
    ? `${ranges.slice(0, 3).join(', ')} and ${ranges.length - 3} more`
    : ranges.join(', ') || MISSING
}

function replicaBadges(
  { id: group, replicas, leader }: GroupView,
  { nodes }: DashboardState,
): ComponentChildren {
  const badges = replicas.map(({ node, isLearner, lag }) => {
    const isDown = nodes.find(({ id }) => id === node)?.state === 'unreachable'
    const notes = [
      isDown && 'down',
      isLearner && 'learner',
      (isDown || isLearner) && lag && `${formatCount(lag)} behind`,
    ]
    // A learner of the control group (0) is not joining: every node that does not vote in that group is a permanent learner.
    const isJoining = isLearner && group !== 0
    const tone = isDown ? 'critical' : isJoining ? 'warning' : node === leader ? 'active' : 'neutral'
    return badge(tone, [node, ...notes].filter(Boolean).join(' · '))
  })
  return h('span', { class: 'badges' }, badges)
}

/** A graphical map of the slot assignment. The table below it gives the same information as text. */
function slotMap({ groups, moves }: DashboardState): ComponentChildren {
  const segment = (first: number, last: number, kind: string, title: string, text = '') => {
    const share = (last - first + 1) / SLOT_COUNT
    const style = { left: `${(100 * first) / SLOT_COUNT}%`, width: `${100 * share}%` }
    return h('div', { class: kind, style, title: `${title}: slots ${first}–${last}` }, share > 0.06 && text)
  }
  return h(
    'div',
    { class: 'slot-map', role: 'img', 'aria-label': 'Slot ownership by group' },
    groups.flatMap(({ id, slots }) =>
      slots.map(([first, last]) => segment(first, last, colourOf(id), `Group ${id}`, `Group ${id}`)),
    ),
    moves
      .filter(({ bucket }) => bucket === undefined)
      .map(({ first, last, to }) => segment(first, last, 'moving', `Moving to group ${to}`)),
  )
}

export function movesCard({ moves }: DashboardState): ComponentChildren {
  return card(
    'Slot migrations',
    '',
    table({
      label: 'Slot migrations',
      rows: moves,
      empty: 'No slots are moving.',
      columns: [
        { title: 'Move', cell: ({ id }) => id },
        {
          title: 'Slots',
          cell: ({ first, last, bucket }) =>
            bucket === undefined ? slotRanges([[first, last]]) : `bucket ${bucket}`,
        },
        { title: 'Groups', cell: ({ from, to }) => `${from} → ${to}` },
        { title: 'State', cell: moveState },
        { title: 'Copied', isNumeric: true, cell: ({ progress }) => formatBytes(progress?.copiedBytes) },
      ],
    }),
  )
}

function moveState({ isCancelled, progress }: MoveView): ComponentChildren {
  if (progress !== null && progress.stalledMs >= STALL_NOTICE_MS)
    return badge('warning', `stalled for ${formatDuration(progress.stalledMs)}`)
  if (isCancelled) return badge('neutral', 'cancelling')
  if (progress?.views) return badge('active', 'loading tables')
  return progress === null ? badge('neutral', 'queued') : badge('active', 'copying')
}
