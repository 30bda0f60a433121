/** Bugs in call order, blocking pops, job queues, renames and delete counts, which the `connect()` workloads must find. */
import { type Edit, edit, type Mutant } from './mutant.ts'

function bug(name: string, source: string, ...edits: readonly Edit[]): Mutant {
  return { name: `library-${name}`, source, edits, extra: 'library' }
}

export const LIBRARY_MUTANTS: readonly Mutant[] = [
  bug(
    'overtaken-write-applied',
    'a resent write is refused once a later write of its handle has been applied',
    edit('src/state/keys/sessions/session.ts', 'if (isOvertaken) return', 'if (false) return'),
  ),
  {
    ...bug(
      'redirected-write-overtaken',
      'a write that follows its slot back to the first group is not refused',
      edit('src/state/keys/sessions/session.ts', 'const next = isSettling ?', 'const next = false ?'),
    ),
    isDirectedOnly: true,
  },
  {
    ...bug(
      'pinned-slots-move',
      'a command moves pinned key slots only if it is forced',
      edit('src/state/cluster/key-slots.ts', 'isForced ? null : pinReason(before)', 'null'),
    ),
    isDirectedOnly: true,
  },
  bug(
    'recorded-pop-abandoned',
    'a pop with an unknown outcome is resent even if a later write has succeeded',
    edit(
      'src/library/remote/key-pipeline.ts',
      'if (entry.id === null) this.#giveUp(entry, ',
      'if (true) this.#giveUp(entry, ',
    ),
  ),
  bug(
    'blocking-pop-expires',
    'a blocking command without a timeout outlasts the deadline',
    edit(
      'src/library/blocking-commands.ts',
      'await transport.attempt(args, keepsWaiting)',
      "transport.call('command', args)",
    ),
  ),
  bug(
    'revision-newer-than-value',
    'the reads that follow a revision are repeated if it must go through the log',
    edit('src/server/gateway/redis/read-order.ts', '    this.repeatFrom(read.serial)\n', ''),
  ),
  bug(
    'read-overtakes-long-read',
    'a replica executes the reads of one connection in order',
    edit('src/replica/read/read-lanes.ts', 'if (readLane === undefined) return', 'return'),
  ),
  bug(
    'read-overtakes-retried-read',
    'the reads that follow a retried read are repeated',
    edit('src/server/gateway/redis/read-order.ts', 'if (last.serial >= oldest)', 'if (false)'),
  ),
  bug(
    'resent-read-sees-later-write',
    'a write waits for the reads that a failover would repeat',
    edit(
      'src/library/remote/key-pipeline.ts',
      'if (this.#sentPlainReads > 0) return false',
      'if (this.#sentPlainReads > 0) return (entry.id ??= this.#options.ids.next()) !== null',
    ),
  ),
  bug(
    'drain-drops-reply',
    'a graceful stop closes no connection whose reply awaits its flush',
    edit('src/redis/redis-connection.ts', ' && !this.#isProceedScheduled', ''),
  ),
  bug(
    'lease-token-unchecked',
    'only the latest lease of a job can complete it',
    edit('src/state/keys/types/queue/leases.ts', ' && job.token === identifier(token)', ''),
  ),
  bug(
    'queue-rate-window-forgotten',
    'the rate limit counts the starts of earlier claims',
    edit('src/state/keys/types/queue/claims.ts', '    dispatcher.reserveStart(timeMs)\n', ''),
  ),
  bug(
    'queue-concurrency-per-claim',
    'the concurrency limit counts the leases of all workers',
    edit('src/state/keys/types/queue/dispatcher.ts', ' - this.#index.sizeOf(Section.leased)', ''),
  ),
  bug(
    'queue-group-limit-exceeded',
    'a group at its limit has no turn',
    edit('src/state/keys/types/queue/dispatcher.ts', 'leases < (', 'leases <= ('),
  ),
  bug(
    'queue-group-keeps-turn',
    'a claim moves its group to the back',
    edit('src/state/keys/types/queue/dispatcher.ts', ' || addedLeases > 0', ''),
  ),
  bug(
    'queue-final-job-early',
    'a final job waits for the last job of its batch',
    edit('src/state/keys/types/queue/queue.ts', 'removed >= total', 'removed >= total - 1'),
  ),
  bug(
    'retried-rename-fails',
    'the control group recognises the retry of a change of names',
    edit('src/state/tables/catalog/change-receipts.ts', 'id === request', "id === ''"),
  ),
  bug(
    'delete-counts-absent-rows',
    'a delete counts only the keys that have a row when it applies',
    edit('src/server/views/deletion-counts.ts', 'count = places.size', 'count = keys.length'),
  ),
  bug(
    'cron-tick-fires-twice',
    'a tick advances its schedule in the entry that adds its job',
    edit('src/state/keys/types/queue/schedules.ts', '{ ...schedule, nextMs,', '{ ...schedule,'),
  ),
]
