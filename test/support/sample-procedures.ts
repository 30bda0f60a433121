/** The procedure module for operation-samples.ts. The procedure `TABLE KEY` declares that table, and that key as its queue. */

import { procedure } from '../../src/connect.ts'

const TABLES = ['mine', 'theirs', 'shortcut', 'missing', 'filled', 'vacant', 'filled_alias', 'vacant_alias']

// oxlint-disable-next-line import/no-default-export -- only a default export can have computed names
export default Object.fromEntries(
  TABLES.flatMap((table) =>
    ['app:q', 'secret', `{${table}}`].map((key) => [
      `${table} ${key}`,
      procedure({ tables: { [table]: {} }, queues: [key] }, (tx) => tx.table(table).count()),
    ]),
  ),
) as Record<string, unknown>
