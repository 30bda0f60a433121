/** HOLDFAST.DIAGNOSTICS: profiles and facts about this node's process. `holdfast profile` and `support-bundle` use it. */
import { wrongArity } from '../../kv/errors.ts'
import { error } from '../../kv/reply.ts'
import { PROFILE_KINDS, PROFILE_MS_MAX, PROFILE_THREADS } from '../monitoring/diagnostics-request.ts'
import {
  describeCommand,
  helpReply,
  type RedisCommandSpec,
  serverSubcommands,
} from '../redis-command-spec.ts'

const NAME = 'holdfast.diagnostics'
const SINCE = '0.3.0'
const PROFILE_USAGE = 'PROFILE <CPU|HEAP> <MAIN|SEARCH> <milliseconds>'
const PROFILE_SUMMARY = 'Samples the CPU time or allocations of a thread, and returns the profile as JSON.'
const REPORT_SUMMARY = 'Returns the options, platform and recent log of this node as JSON, without secrets.'

const subcommand = serverSubcommands({
  name: NAME,
  flags: ['admin', 'noscript', 'stale', 'loading', 'no_multi'],
})

export const HOLDFAST_DIAGNOSTICS: RedisCommandSpec = {
  info: describeCommand({
    name: NAME,
    arity: -2,
    flags: [],
    categories: [],
    since: SINCE,
    summary: 'A container for commands that diagnose this node.',
    group: 'server',
    complexity: 'Depends on the subcommand.',
  }),
  run: () => wrongArity(NAME),
  subcommands: [
    subcommand('help', 2, SINCE, 'Lists the subcommands.', () =>
      helpReply(NAME.toUpperCase(), [
        [PROFILE_USAGE, PROFILE_SUMMARY],
        ['REPORT', REPORT_SUMMARY],
      ]),
    ),
    subcommand('profile', 5, SINCE, PROFILE_SUMMARY, (_session, args, server) => {
      const kind = PROFILE_KINDS.find((name) => name === args[2]?.toLowerCase())
      const thread = PROFILE_THREADS.find((name) => name === args[3]?.toLowerCase())
      const durationMs = /^\d{1,9}$/.test(args[4] ?? '') ? Number(args[4]) : 0
      if (kind === undefined || thread === undefined || durationMs < 1 || durationMs > PROFILE_MS_MAX)
        return error(`ERR usage: ${PROFILE_USAGE}, with 1 to ${PROFILE_MS_MAX} milliseconds`)
      return { kind: 'late', reply: server.diagnose({ kind, thread, durationMs }) }
    }),
    subcommand('report', 2, SINCE, REPORT_SUMMARY, (_session, _args, server) => ({
      kind: 'late',
      reply: server.diagnose({ kind: 'report' }),
    })),
  ],
}
