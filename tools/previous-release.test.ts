import assert from 'node:assert/strict'
import { it } from 'node:test'
import { PREVIOUS_RELEASES, RELEASE_0_1, RELEASE_0_6, releasesToUpgrade } from './previous-release.ts'

it('the release gate and the nightly rotation together upgrade from every release, once', () => {
  const gate = releasesToUpgrade(RELEASE_0_1, 'gate')
  assert.deepEqual(gate, [RELEASE_0_1, ...PREVIOUS_RELEASES.slice(-2)])
  const days = Array.from({ length: PREVIOUS_RELEASES.length - gate.length }, (_, day) => 20_000 + day)
  const rotated = days.flatMap((day) => releasesToUpgrade(RELEASE_0_1, 'rotation', day))
  assert.deepEqual(new Set([...gate, ...rotated]), new Set(PREVIOUS_RELEASES))
})

it('a name selects that release, if the test applies to it', () => {
  assert.deepEqual(releasesToUpgrade(RELEASE_0_1, '0.6.0'), [RELEASE_0_6])
  assert.deepEqual(releasesToUpgrade(RELEASE_0_6, '0.1.0'), [])
  assert.throws(() => releasesToUpgrade(RELEASE_0_1, '0.6'), /UPGRADE_FROM/)
})
