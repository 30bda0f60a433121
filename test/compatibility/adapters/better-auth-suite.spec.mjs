/** Every adapter suite of @better-auth/test-utils, with no test disabled. */
import * as suites from '@better-auth/test-utils/adapter'
import { holdfastAdapter } from '../../../src/adapters/better-auth.ts'
import { startDatabase } from './database.mjs'

const [db] = await startDatabase()
let adapter = holdfastAdapter(db)

/** A parent can be dropped only after its children. */
async function dropTables() {
  const names = await db.tables.list()
  const refusals = []
  for (const name of names) await db.tables.drop(name).catch((error) => refusals.push(error))
  if (refusals.length === 0) return
  if (refusals.length === names.length) throw refusals[0]
  await dropTables()
}

const { execute } = await suites.testAdapter({
  adapter: () => adapter,
  // The suites change the types of IDs and fields, so they expect new tables.
  runMigrations: async () => {
    await dropTables()
    adapter = holdfastAdapter(db)
  },
  tests: [
    suites.normalTestSuite(),
    suites.transactionsTestSuite(),
    suites.authFlowTestSuite(),
    suites.caseInsensitiveTestSuite(),
    suites.numberIdTestSuite(),
    suites.joinsTestSuite(),
    suites.uuidTestSuite(),
  ],
})
execute()
