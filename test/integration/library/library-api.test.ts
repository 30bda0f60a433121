/** The API suite against the sources. package/install.test.ts runs it against the installed package, also on three nodes. */
import { test } from 'node:test'
import { connect, open } from '../../../src/index.ts'
import { Member } from '../../faults/shared/members.ts'
import { runSuite } from '../api/suite.ts'
import { readEndpointsJson, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

test('open()', async (t) => {
  const dataDir = await temporaryDirectory(t)
  await runSuite(t, () => open({ dataDir, onLog: () => {} }))
})

test('connect()', async (t) => {
  const directory = await temporaryDirectory(t)
  await startNodeProcess(t, directory)
  const { host, port } = (await readEndpointsJson(directory)).redis
  await runSuite(t, () => connect(`holdfast://${host}:${port}`))
})

test('a shared database whose node runs in another process', async (t) => {
  const dataDir = await temporaryDirectory(t)
  await using owner = new Member(dataDir)
  await owner.until('open')
  await runSuite(t, () => open({ dataDir, shared: true }))
  await owner.end('close')
})
