/** A library and a node of different releases either pass the library's API suite, or refuse each other at `connect()`. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { HOLDFAST_VERSION } from '../../../src/base/version.ts'
import * as current from '../../../src/index.ts'
import {
  importFromRelease,
  LATEST_RELEASE,
  RELEASE_0_5,
  RELEASE_0_8,
  RELEASE_0_9,
  RELEASE_0_10,
} from '../../../tools/previous-release.ts'
import * as currentSuite from '../../integration/api/suite.ts'
import { createNodes, type UpgradeNode } from './upgrade-cluster.ts'

/** The node refuses a call in each of these cases for every library, with an error that shows the remedy. */
const REFUSED_CASES: Readonly<Record<string, RegExp>> = {
  'create() adds required fields of every type with their defaults': /alterField\('al_types', 'list'/,
  'a filter refuses milliseconds for a date, and a value that it uses only inside quotes': /write ISO "/,
}

/** Makes each of `REFUSED_CASES` expect its error. The suites run a case as a subtest. */
function expectRefusals(t: TestContext): void {
  const subtest = t.test.bind(t)
  t.mock.method(t, 'test', (name: string, ...rest: unknown[]) => {
    const remedy = REFUSED_CASES[name]
    if (remedy === undefined) return subtest(name, ...(rest as []))
    const shows = ({ message, hint }: current.HoldfastError): boolean => remedy.test(`${message} ${hint}`)
    return subtest(name, () => assert.rejects(rest.at(-1) as () => Promise<void>, shows))
  })
}

const urlOf = (node: UpgradeNode): string => `holdfast://127.0.0.1:${node.ports.redis}`

for (const earlier of [RELEASE_0_9, LATEST_RELEASE])
  test(`from ${earlier.name}: a node of the current release serves that release's connect(), and locks out its open()`, async (t) => {
    const library = (await importFromRelease(earlier, 'src/index.ts')) as typeof current
    const suite = (await importFromRelease(earlier, 'test/integration/api/suite.ts')) as typeof currentSuite
    const [node] = (await createNodes(t, earlier, 1)) as [UpgradeNode]
    await node.start('current')
    await assert.rejects(library.open({ dataDir: node.directory }), { code: 'dataDirectoryInUse' })
    expectRefusals(t)
    await suite.runSuite(t, () => library.connect(urlOf(node)))
  })

test(`from ${LATEST_RELEASE.name}: a node of that release serves the current connect(), and locks out its open()`, async (t) => {
  const [node] = (await createNodes(t, LATEST_RELEASE, 1)) as [UpgradeNode]
  await node.start('previous')
  await assert.rejects(current.open({ dataDir: node.directory }), { code: 'dataDirectoryInUse' })
  await currentSuite.runSuite(t, () => current.connect(urlOf(node)))
})

for (const earlier of [RELEASE_0_5, RELEASE_0_10])
  test(`connect() refuses a node of ${earlier.name}, and names both releases`, async (t) => {
    const [node] = (await createNodes(t, earlier, 1)) as [UpgradeNode]
    await node.start('previous')
    await assert.rejects(current.connect(urlOf(node)), {
      code: 'clusterVersionTooLow',
      message: new RegExp(
        `library is release ${HOLDFAST_VERSION} .* runs release ${earlier.name} at cluster version`,
      ),
    })
  })

for (const earlier of [RELEASE_0_5, RELEASE_0_8])
  test(`a node refuses connect() of ${earlier.name}, and names both releases`, async (t) => {
    const library = (await importFromRelease(earlier, 'src/index.ts')) as typeof current
    const [node] = (await createNodes(t, earlier, 1)) as [UpgradeNode]
    await node.start('current')
    await assert.rejects(library.connect(urlOf(node)), {
      message: new RegExp(`runs release ${HOLDFAST_VERSION}, and the library is older than release 0.9`),
    })
  })
