/**
 * Fails if the release would delete a data pod whose node is still a member, or if its image cannot open the cluster's
 * data. Runs in that image before a rollback, and before an upgrade that lowers data.replicas or changes the image.
 * It passes if no node responds, so that a rollback can repair an outage.
 */
import { spawnSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'

const { env } = process
const prefix = `${env.SCALE_STATEFUL_SET}-`
const replicas = Number(env.SCALE_REPLICAS)

function findStatusOfMember() {
  for (let ordinal = 0; ordinal < replicas; ordinal++) {
    const words = ['status', '--json', '--http', `${prefix}${ordinal}.${env.SCALE_PEER_DOMAIN}:${env.SCALE_HTTP_PORT}`]
    const { stdout, error } = spawnSync('holdfast', words, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })
    if (error !== undefined) throw error
    const status = stdout === '' ? {} : JSON.parse(stdout)
    // A node that has not joined reports no group and no other node.
    if (status.nodes?.length > 1 || status.groups?.length > 0) return status
  }
  return { nodes: [] }
}

/** The newest cluster version of this image. Earlier releases have no command that prints it. */
async function findSupportedVersion() {
  try {
    const main = realpathSync('/usr/local/bin/holdfast')
    return (await import(join(main, '../../base/format-versions.js'))).CLUSTER_VERSION_MAX
  } catch (error) {
    process.stderr.write(`warning: cannot check the cluster version of a custom image: ${error.message}\n`)
    return Number.POSITIVE_INFINITY
  }
}

const { nodes, upgrade } = findStatusOfMember()
const refusals = nodes
  .filter(({ id }) => id.startsWith(prefix) && Number(id.slice(prefix.length)) >= replicas)
  .map(({ id }) => `${id} is still a member; first run: holdfast cluster remove-node ${id} --wait`)
  .toSorted()
const supported = await findSupportedVersion()
if (upgrade?.clusterVersion > supported)
  refusals.push(
    `the cluster is at version ${upgrade.clusterVersion}, and this image supports at most ${supported}; ` +
      'to go back, restore a backup from before the upgrade into a new release',
  )
if (refusals.length > 0) {
  process.stderr.write(`${refusals.join('\n')}\nNo pod was changed. If Helm now shows pending-rollback, roll back to the deployed revision.\n`)
  process.exitCode = 1
}
