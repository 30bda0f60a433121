/** An application process of the migration drill. It reports its progress to the parent, and exits once the database is migrated. */
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Migration, type RowOf } from '../../../src/index.ts'

export const NAME = 'orders'
export const FIRST = {
  id: 'auto',
  schema: { serial: 'integer', price: 'string?', points: 'integer', views: 'integer' },
} as const
export const LAST = { id: 'auto', schema: { ...FIRST.schema, price: 'integer?' } } as const
export const DEADLINE = { deadlineMs: 120_000 }

/** Long enough for the parent to kill the process between the switch and the step's record. */
const SWITCHED_PAUSE_MS = 1_000

if (import.meta.main) {
  await using db = await connect(process.argv[2] as string, DEADLINE)
  const { tables } = db
  // Neither function is idempotent, so a row that passes one of them twice is detected.
  const toCents = (row: RowOf<typeof FIRST>): RowOf<typeof LAST> => ({
    ...row,
    price: row.price === null ? null : Number(row.price) * 100,
  })
  const steps: Migration[] = [
    {
      name: 'rebuild',
      async run() {
        await tables.rebuild(NAME, LAST, toCents)
        process.send?.({ step: 'switched', rows: 1, total: 1 })
        await sleep(SWITCHED_PAUSE_MS)
      },
    },
    {
      name: 'backfill',
      run: ({ backfill }) => backfill(tables.get(NAME, LAST), ({ points }) => ({ points: points * 2 })),
    },
  ]
  await db.migrate(steps, { onProgress: (progress) => process.send?.(progress) })
}
