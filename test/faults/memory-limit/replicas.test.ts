import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MilvusConnection } from '../../../src/transfer/import/milvus-connection.ts'
import { readEndpointsJson, temporaryDirectory } from '../../integration/holdfast-process.ts'
import { CAN_LIMIT_MEMORY } from '../../support/memory-cgroup.ts'
import { CASES, type Caller, type Case, createCollections } from './call-cases.ts'
import { LimitedCluster, MIB } from './limited-cluster.ts'
import { runCase } from './run-case.ts'

test('with 144 MiB free, three replicas survive large writes through all of them', {
  skip: !CAN_LIMIT_MEMORY,
}, async (t) => {
  const cluster = new LimitedCluster(await temporaryDirectory(t), 3, 512)
  const run = async (): Promise<void> => {
    const address = (await readEndpointsJson(cluster.node().directory)).milvus ?? assert.fail()
    const grpc = new MilvusConnection({ address, token: null, database: 'default' })
    t.after(() => grpc.close())
    const callers: Caller[] = []
    for (let number = 0; number < 8; number++) {
      const db = await cluster.connect(number)
      t.after(() => db.close())
      callers.push({ number, db, grpc, rest: assert.fail, exportRows: assert.fail })
    }
    await createCollections(callers[0] as Caller)
    for (const cgroup of cluster.cgroups) cgroup.setLimit(cgroup.anonymousBytes() + 144 * MIB)
    for (const name of ['library commit', 'library SET', 'library SETRANGE']) {
      const [min, , call] = CASES[name] as Case
      // Larger requests do not get past their gateway. calls.ts sends them.
      await runCase(() => cluster.usedBytes(), callers, [min, 8 * min, call])
    }
  }
  try {
    await cluster.start()
    await cluster.survive(run())
  } finally {
    await cluster.close()
  }
})
