/** The replicas that are catching up or being copied. The card is absent while there are none. */
import type { ComponentChildren } from 'preact'
import { formatBytes, formatDuration, MISSING } from './format.ts'
import type { DashboardState, RecoveryView } from './state.ts'
import { badge, card, progressBar, table } from './widgets.ts'

export function recoveriesCard({ recoveries }: DashboardState): ComponentChildren {
  if (recoveries.length === 0) return null
  return card(
    'Recoveries',
    'replicas that are catching up or being copied',
    table({
      label: 'Recoveries',
      rows: recoveries,
      empty: '',
      columns: [
        { title: 'Group', cell: ({ group }) => group },
        { title: 'Node', cell: ({ node }) => node },
        { title: 'From', cell: ({ source }) => source ?? MISSING },
        { title: 'State', cell: recoveryState },
        { title: 'Progress', cell: progress },
        { title: 'Done', isNumeric: true, cell: ({ doneBytes }) => formatBytes(doneBytes) },
        {
          title: 'Rate',
          isNumeric: true,
          cell: ({ bytesPerSecond }) =>
            bytesPerSecond === null ? MISSING : `${formatBytes(bytesPerSecond)}/s`,
        },
        { title: 'Time left', isNumeric: true, cell: ({ remainingMs }) => formatDuration(remainingMs) },
      ],
    }),
  )
}

function recoveryState({ phase, obstacle }: RecoveryView): ComponentChildren {
  return obstacle === null ? badge('active', phase) : badge('warning', `${phase}: ${obstacle}`)
}

function progress({ doneBytes, remainingBytes }: RecoveryView): ComponentChildren {
  if (remainingBytes === null) return MISSING
  return progressBar(Math.floor((100 * doneBytes) / Math.max(1, doneBytes + remainingBytes)))
}
