/** Entry point of the dashboard in the browser: the page frame, and the notices shown while its data is old. */
import { type ComponentChildren, h, render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { activityCards } from './activity-card.ts'
import { balancingCard } from './balancing-card.ts'
import { groupsCard, movesCard, nodesCard } from './cluster-cards.ts'
import { backupsCard, jobsCard, queuesCard, schedulesCard, snapshotsCard, tablesCard } from './data-cards.ts'
import { formatClock } from './format.ts'
import { alertList, plots, summary } from './overview.ts'
import { recoveriesCard } from './recoveries-card.ts'
import type { DashboardState } from './state.ts'
import { useLiveState } from './use-live-state.ts'
import { useTheme } from './use-theme.ts'
import { logo, themeButton } from './widgets.ts'

const SECTIONS = [
  'Health',
  'Nodes',
  'Groups',
  'Balancing',
  'Queues',
  'Tables',
  'Snapshots',
  'Backups',
  'Activity',
]
const EMBEDDED_SECTIONS = ['Health', 'Tables', 'Queues', 'Nodes', 'Snapshots', 'Backups', 'Activity']

function App(): ComponentChildren {
  const [isPaused, setPaused] = useState(false)
  const [theme, setTheme] = useTheme()
  const { state, history, failure, isFromBeforePause } = useLiveState(isPaused)
  const oldBecause = isFromBeforePause ? 'paused' : failure === null ? null : 'disconnected'
  const condition = oldBecause ?? state?.health ?? 'loading'
  useEffect(() => {
    document.title = `Holdfast: ${condition}`
  }, [condition])
  return [
    h(
      'header',
      { class: 'top' },
      logo(),
      h(
        'nav',
        { 'aria-label': 'Sections' },
        (state?.isEmbedded === true ? EMBEDDED_SECTIONS : SECTIONS).map((name) =>
          h('a', { href: `#${name.toLowerCase()}` }, name),
        ),
        h('a', { class: 'other-page', href: '../data/' }, 'Browse data'),
      ),
      h('span', { class: 'muted' }, state !== null && origin(state)),
      h('button', { type: 'button', onClick: () => setPaused(!isPaused) }, isPaused ? 'Resume' : 'Pause'),
      themeButton(theme, setTheme),
    ),
    isFromBeforePause ? pausedNotice(state) : failure !== null && disconnectedNotice(failure, state),
    state === null
      ? oldBecause === null && h('p', { class: 'empty' }, 'Loading…')
      : h(
          'main',
          { class: oldBecause ?? undefined },
          summary(state, oldBecause !== null),
          alertList(state),
          cards(state, plots(history, theme, state.isEmbedded)),
          h('div', { class: 'pairs' }, snapshotsCard(state), jobsCard(state)),
          backupsCard(state),
          activityCards(state),
        ),
  ]
}

/** An application's developer looks for its data first, and an operator for the state of the cluster. */
function cards(state: DashboardState, traffic: ComponentChildren): ComponentChildren {
  const queues = [queuesCard(state), schedulesCard(state)]
  if (state.isEmbedded) return [tablesCard(state), queues, traffic, nodesCard(state)]
  const placement = h('div', { class: 'pairs' }, balancingCard(state), movesCard(state))
  return [
    traffic,
    nodesCard(state),
    groupsCard(state),
    recoveriesCard(state),
    placement,
    queues,
    tablesCard(state),
  ]
}

function origin({ clusterId, clusterVersion, servedBy, timeMs }: DashboardState): string {
  return `cluster ${clusterId?.slice(0, 8)} (version ${clusterVersion}) · via ${servedBy} · ${formatClock(timeMs)}`
}

function pausedNotice(state: DashboardState | null): ComponentChildren {
  return h(
    'p',
    { class: 'notice warning', role: 'alert' },
    h('strong', null, 'Paused.'),
    state !== null && ` The data below is old: it is from ${formatClock(state.timeMs)}.`,
  )
}

function disconnectedNotice(failure: string, state: DashboardState | null): ComponentChildren {
  const others = (state?.nodes ?? []).filter(
    (node) => node.id !== state?.servedBy && node.http !== null && node.state !== 'unreachable',
  )
  return h(
    'p',
    { class: 'notice critical', role: 'alert' },
    h('strong', null, failure),
    state === null ? ' Retrying.' : ` Retrying; the data below is from ${formatClock(state.timeMs)}.`,
    others.length > 0 && ' Open the dashboard of another node:',
    others.map(({ id, http }) => [' ', h('a', { href: `//${http}/dashboard/` }, id)]),
  )
}

render(h(App, null), document.getElementById('app') as HTMLElement)
