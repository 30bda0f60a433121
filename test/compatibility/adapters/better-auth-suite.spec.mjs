/** Every adapter suite of @better-auth/test-utils, with no test disabled. */
import * as suites from '@better-auth/test-utils/adapter'
import { holdfastAdapter } from '../../../src/adapters/better-auth.ts'
import { startDatabase } from './database.mjs'

const [db] = await startDatabase()
let adapter = holdfastAdapter(db)

const { execute } = await suites.testAdapter({
  adapter: () => adapter,
  // The suites change the types of IDs and fields, so they expect new tables.
  runMigrations: async () => {
    for (const name of await db.tables.list()) await db.tables.drop(name)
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
