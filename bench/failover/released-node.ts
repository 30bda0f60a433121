/**
 * Runs a node of release 0.8.0 with the drills' fault injector. That release cannot wrap its devices, so this program adds the
 * call to `composeWorld` as the module loads, at the place where the current source has it.
 */
import { edit } from '../../sim/mutants/mutant.ts'
import { receiveFaults } from '../../src/drills/fault-injector.ts'
import { editOnLoad } from '../../test/support/edit-on-load.ts'
import { importFromRelease, RELEASE_0_8 } from '../../tools/previous-release.ts'

const FILE = 'src/runtime/compose-world.ts'

Object.assign(globalThis, { wrapDevices: await receiveFaults() })
editOnLoad([
  edit(
    FILE,
    'const world: World',
    'const devices = wrapDevices({ clock, disk, engines, peerNetwork, keepalive })\nconst world: World',
  ),
  edit(FILE, '    peerNetwork,\n    keepalive,\n', ''),
  edit(FILE, 'disk: { ...timedDisk(disk,', '...devices, disk: { ...timedDisk(devices.disk,'),
  edit(FILE, 'timedEngines(engines,', 'timedEngines(devices.engines,'),
])
await importFromRelease(RELEASE_0_8, 'src/cli/main.js')
