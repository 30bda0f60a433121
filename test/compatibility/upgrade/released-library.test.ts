/** The API suite of the previous release, with a client and a node of different releases. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as current from '../../../src/index.ts'
import { LATEST_RELEASE as earlier, importFromRelease } from '../../../tools/previous-release.ts'
import type * as Suite from '../../integration/api/suite.ts'
import { createNodes, type UpgradeNode } from './upgrade-cluster.ts'

const previous = (await importFromRelease(earlier, 'src/index.ts')) as typeof current
const { runSuite } = (await importFromRelease(earlier, 'test/integration/api/suite.ts')) as typeof Suite

for (const [release, library] of [
  ['current', previous],
  ['previous', current],
] as const) {
  test(`from ${earlier.name}: a node of the ${release} release serves the other release's connect(), and locks out its open()`, async (t) => {
    const [node] = (await createNodes(t, earlier, 1)) as [UpgradeNode]
    await node.start(release)
    await assert.rejects(library.open({ dataDir: node.directory }), { code: 'dataDirectoryInUse' })
    await runSuite(t, () => library.connect(`holdfast://127.0.0.1:${node.ports.redis}`))
  })
}
