/** Bugs in a node: its identity, and the routing of commands to a leader and of replies to clients. */
import { edit, type Mutant } from './mutant.ts'

const ROUTER = 'src/server/routing/group-router.ts'

export const SERVER_MUTANTS: readonly Mutant[] = [
  {
    name: 'lost-log-accepted',
    source: 'node-id reuse after a wipe: openraft FAQ, cockroach#756',
    edits: [
      edit(
        'src/server/node/node.ts',
        '  if (identity.replicaId !== null) await refuseLostLog(world.disk, identity)\n',
        '',
      ),
      edit(
        'src/server/node/node-parts.ts',
        'if (initial === null && !host.groups.has(CONTROL_GROUP)) throw lostLog(this.#node.identity)',
        'if (initial === null && this.isStopping) throw lostLog(this.#node.identity)',
      ),
      edit(
        'src/replica/host/open-groups.ts',
        'if (losses.length > 0 && !known.has(CONTROL_GROUP)) throw lostGroup(CONTROL_GROUP, losses)',
        'if (losses.length > known.size + 64) throw lostGroup(CONTROL_GROUP, losses)',
      ),
      edit(
        'src/replica/lifecycle/lost-groups.ts',
        '    if (!isBlank) throw lostGroup(group, losses)\n',
        '    if (!isBlank && known.size > 64) throw lostGroup(group, losses)\n',
      ),
    ],
  },
  {
    name: 'wiped-first-node-bootstraps',
    source: 'a first node that lost its disk is restarted with its unchanged config',
    extra: 'wipes',
    edits: [
      edit(
        'src/server/placement/discovery/discover-cluster.ts',
        'members.length === 0 && formerPeerWaitMs === 0',
        'members.length === 0',
      ),
    ],
  },
  {
    name: 'retry-without-session',
    source: 'Jepsen TiDB 2.1.7: automatic retry',
    edits: [
      edit(
        'src/server/routing/routers.ts',
        'return session.hasCapacity ? { ...command, session: session.open() } : null',
        'return session.hasCapacity ? command : null',
      ),
    ],
  },
  {
    name: 'retry-under-a-new-sequence',
    source: 'a retry that looks like a new command',
    edits: [
      edit(
        'src/server/routing/routers.ts',
        'if (command.session !== null) return { ...command, session: session.refresh(command.session) }\n',
        '',
      ),
    ],
  },
  {
    name: 'local-write-repeated-without-a-mark',
    source: 'Jepsen TiDB 2.1.7: a command with an unknown outcome is retried',
    edits: [
      edit(ROUTER, 'if (operation.mayHaveHappened && !operation.isTagged) {', 'if (operation.isDone) {'),
    ],
  },
  {
    name: 'unknown-outcome-called-refused',
    source: 'Jepsen: a definite error for an indefinite outcome',
    edits: [
      edit(ROUTER, '    if (mayTakeEffect(operation)) operation.mayHaveHappened = true\n', ''),
      edit(
        ROUTER,
        "mayTakeEffect(operation) ? { kind: 'unknown' } : otherwise(operation)",
        'otherwise(operation)',
      ),
    ],
  },
  {
    name: 'sequences-acknowledged-too-early',
    source: 'Raft thesis 6.3: replies that the client has not seen must be kept',
    edits: [
      edit(
        'src/server/routing/gateway-session.ts',
        '    this.#released.add(tag.sequence)\n    while (this.#released.delete(this.#lowest)) this.#lowest += 1\n',
        '    this.#lowest = Math.max(this.#lowest, tag.sequence + 1)\n',
      ),
      edit(
        'src/server/routing/gateway-session.ts',
        'lowestUnacknowledged: Math.min(this.#lowest, tag.sequence) }',
        'lowestUnacknowledged: this.#lowest }',
      ),
    ],
  },
  {
    name: 'answered-twice',
    source: 'a late reply to an abandoned attempt',
    edits: [
      edit(
        'src/server/routing/operation.ts',
        '  reply(reply: Reply): void {\n    if (this.isDone) return\n',
        '  reply(reply: Reply): void {\n',
      ),
    ],
  },
  {
    name: 'forwarded-answers-change-places',
    source: 'the replies of a batch are matched by arrival order',
    edits: [
      edit(
        'src/server/routing/forwarder.ts',
        '      answers[at] = outcome\n      open -= 1\n',
        '      answers[count - open] = at >= 0 ? outcome : null\n      open -= 1\n',
      ),
    ],
  },
]
