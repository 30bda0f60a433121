/** Validates combinations of options whose individual values are valid. */

import { describeSource, type OptionProblem } from './option-problem.ts'
import type { OptionName } from './option-table.ts'
import { DEFAULT_MAX_MEMORY_BYTES } from './option-table.ts'
import { showDuration, showSize } from './quantities.ts'
import type { ResolvedOptions } from './resolved-options.ts'

const PORTS = ['redis-port', 'milvus-port', 'eraft-port', 'http-port', 'livez-port', 'peer-port'] as const

export function validateOptions(resolved: ResolvedOptions): readonly OptionProblem[] {
  const checks = [
    checkBind,
    checkEraft,
    checkPassword,
    checkClientCa,
    checkBackupKey,
    checkArchive,
    checkTiming,
    checkLimits,
    checkPorts,
    checkReach,
    checkMembers,
    checkGateway,
    checkFallback,
    checkStartupRestore,
  ]
  return checks.flatMap((check) => check(resolved))
}

function checkBind(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { host, password } = resolved.values
  const isProtected = password !== null || resolved.values['password-file'] !== null
  if (isLoopback(host) || isProtected || resolved.values['force-insecure-bind']) return []
  const message = `option host: ${host} is reachable from other hosts and no password is set: any client could read, change or delete all data`
  const allowed =
    'set password-file or password, bind to 127.0.0.1, or set force-insecure-bind on a trusted network'
  return [{ ...problem(resolved, 'host', message, allowed), kind: 'exposure' }]
}

function checkEraft(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { values } = resolved
  if (values['eraft-port'] === null || values['force-insecure-bind']) return []
  const refuse = (reason: string, remedy: string): readonly OptionProblem[] => {
    const message = `option eraft-port: the eRaft protocol has no authentication, ${reason}`
    const allowed = `remove the option, ${remedy}, or set force-insecure-bind on a trusted network`
    return [{ ...problem(resolved, 'eraft-port', message, allowed), kind: 'exposure' }]
  }
  if (!isLoopback(values.host))
    return refuse(`and ${values.host} is reachable from other hosts`, 'bind to 127.0.0.1')
  if ((values.password ?? values['password-file']) === null || values['client-ca-file'] !== null) return []
  return refuse('so its clients would bypass the password', 'require certificates with client-ca-file')
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.\d+\.\d+\.\d+$/.test(host)
}

function checkPassword(resolved: ResolvedOptions): readonly OptionProblem[] {
  if (resolved.values.password === null || resolved.values['password-file'] === null) return []
  const other = describe(resolved, 'password')
  return [
    problem(
      resolved,
      'password-file',
      `option password-file: conflicts with password (${other})`,
      'set only one of them',
    ),
  ]
}

function checkClientCa(resolved: ResolvedOptions): readonly OptionProblem[] {
  if (resolved.values['client-ca-file'] === null || resolved.values['client-tls-dir'] !== null) return []
  const message = 'option client-ca-file: client certificates require TLS on the client ports'
  return [problem(resolved, 'client-ca-file', message, 'set client-tls-dir')]
}

function checkBackupKey(resolved: ResolvedOptions): readonly OptionProblem[] {
  return (['backup-key', 'backup-previous-key'] as const).flatMap((name) => {
    if (resolved.values[name] === null || resolved.values[`${name}-file`] === null) return []
    const message = `option ${name}-file: conflicts with ${name} (${describe(resolved, name)})`
    return [problem(resolved, `${name}-file`, message, 'set only one of them')]
  })
}

function checkArchive(resolved: ResolvedOptions): readonly OptionProblem[] {
  if (resolved.values['archive-interval'] === null || resolved.values['backup-to'] !== null) return []
  const message =
    'option archive-interval: the log is archived beside the backups, and no backup location is set'
  return [problem(resolved, 'archive-interval', message, 'set backup-to')]
}

function checkTiming(resolved: ResolvedOptions): readonly OptionProblem[] {
  const heartbeatMs = resolved.values.heartbeat
  const electionMs = resolved.values['election-timeout']
  if (electionMs >= 3 * heartbeatMs) return []
  return [
    problem(
      resolved,
      'election-timeout',
      `option election-timeout: ${showDuration(electionMs)} is too short for a heartbeat of ` +
        `${showDuration(heartbeatMs)} (${describe(resolved, 'heartbeat')}): one late message would trigger an election`,
      `it must be at least three times the heartbeat, ${showDuration(3 * heartbeatMs)}`,
    ),
  ]
}

function checkLimits(resolved: ResolvedOptions): readonly OptionProblem[] {
  const valueBytes = resolved.values['max-value-size']
  const memoryBytes = resolved.values['max-memory'] ?? DEFAULT_MAX_MEMORY_BYTES
  if (valueBytes * 2 <= memoryBytes) return []
  return [
    problem(
      resolved,
      'max-value-size',
      `option max-value-size: ${showSize(valueBytes)} is too large for a max-memory of ${showSize(memoryBytes)}`,
      'it must be at most half of max-memory',
    ),
  ]
}

function checkPorts(resolved: ResolvedOptions): readonly OptionProblem[] {
  const problems: OptionProblem[] = []
  const owners = new Map<number | null, OptionName>()
  for (const name of PORTS) {
    const port = resolved.values[name]
    const owner = owners.get(port)
    if (owner === undefined) owners.set(port, name)
    else if (port !== 0 && port !== null) {
      const other = describe(resolved, owner)
      problems.push(
        problem(
          resolved,
          name,
          `option ${name}: ${port} is also used by ${owner} (${other})`,
          'use different ports, or 0',
        ),
      )
    }
  }
  return problems
}

/** Checks that peers can reach this node. If it advertised a loopback address, remote peers would connect to themselves. */
function checkReach(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { host, join, members } = resolved.values
  const far = [...(join ?? []), ...(members ?? [])].find((address) => !isLoopback(address.host))
  if (far === undefined || !isLoopback(host) || resolved.values['advertise-host'] !== null) return []
  const message = `option host: peers (${far.host}) cannot reach this node at ${host}`
  const allowed = 'set host to an address that peers can reach, and set a password'
  return [problem(resolved, 'host', message, allowed)]
}

function checkMembers(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { join, members } = resolved.values
  if ((join ?? []).length === 0 || (members ?? []).length === 0) return []
  const message = `option members: conflicts with join (${describe(resolved, 'join')})`
  return [problem(resolved, 'members', message, 'remove join: members also joins an existing cluster')]
}

function checkGateway(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { join, members } = resolved.values
  if (!resolved.values['gateway-only'] || (join ?? []).length + (members ?? []).length > 0) return []
  const message = 'option gateway-only: a gateway-only node cannot bootstrap a cluster'
  return [problem(resolved, 'gateway-only', message, 'set join to the peer addresses of the data nodes')]
}

function checkFallback(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { values } = resolved
  const hasBackups = values['backup-to'] !== null && values['backup-verify'] !== 'none'
  if (!values['restore-on-corruption'] || hasBackups) return []
  const message = 'option restore-on-corruption: the node makes no verified backups to restore'
  return [
    problem(resolved, 'restore-on-corruption', message, 'set backup-to, and backup-verify to new or all'),
  ]
}

function checkStartupRestore(resolved: ResolvedOptions): readonly OptionProblem[] {
  const { values } = resolved
  if (!values['restore-if-empty']) return []
  const refuse = (reason: string, allowed: string): readonly OptionProblem[] => [
    problem(resolved, 'restore-if-empty', `option restore-if-empty: ${reason}`, allowed),
  ]
  if (values['backup-to'] === null) return refuse('no backup location is set', 'set backup-to')
  const isSet = (key: 'backup-key' | 'backup-previous-key'): boolean =>
    (values[key] ?? values[`${key}-file`]) !== null
  if (isSet('backup-previous-key') && !isSet('backup-key') && !values['allow-unencrypted-backups'])
    return refuse(
      'backup-previous-key is set, but no new key',
      'set backup-key, or allow-unencrypted-backups',
    )
  const peers = (['join', 'members'] as const).find((name) => (values[name] ?? []).length > 0)
  if (peers === undefined) return []
  return refuse(
    `conflicts with ${peers} (${describe(resolved, peers)})`,
    'remove restore-if-empty: a member of a cluster fills its empty directory from its peers',
  )
}

function describe(resolved: ResolvedOptions, name: OptionName): string {
  return describeSource(name, resolved.sources.get(name) ?? { kind: 'default' })
}

function problem(
  resolved: ResolvedOptions,
  name: OptionName,
  message: string,
  allowed: string,
): OptionProblem {
  return { where: describe(resolved, name), message, allowed }
}
