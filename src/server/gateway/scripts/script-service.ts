/** A node's scripting service: evaluates each data group's scripts before they are logged, and implements SCRIPT KILL. */
import type { ByteString } from '../../../base/bytes.ts'
import { redisErrorLine } from '../../../base/errors/error-edges.ts'
import type { GroupId } from '../../../base/ids.ts'
import type { Machine } from '../../../base/machine.ts'
import type { Receivers } from '../../../redis/subscriptions.ts'
import type { Preparer } from '../../../replica/apply/preparation.ts'
import { type Catalog, groupOfSlot, soleGroup } from '../../../state/cluster/catalog.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { kvCommands } from '../../../state/keys/command-table.ts'
import { error, type Reply } from '../../../state/keys/reply.ts'
import { SCRIPT_SLOT } from '../../../state/keys/script/script-names.ts'
import { isOutOfScope, SLOTS_ARE_ELSEWHERE } from '../../../state/keys/slots/out-of-scope.ts'
import type { GroupRouter } from '../../routing/group-router.ts'
import { failureError } from '../../routing/operation.ts'
import { LuaRunner, type LuaWorld } from './lua-runner.ts'
import { containsScript, prepareBatch } from './script-batch.ts'
import type { Ownership } from './script-calls.ts'
import { ScriptCommands } from './script-commands.ts'
import type { ScriptDenial } from './script-permissions.ts'

export type ScriptServiceOptions = LuaWorld & {
  readonly machine: Machine<KvCommand, Reply>
  readonly catalog: () => Catalog | null
  readonly router: () => GroupRouter<KvCommand, Reply> | null
}

export class ScriptService {
  readonly #options: ScriptServiceOptions
  readonly #runner: LuaRunner
  readonly #commands: ScriptCommands
  /** Called when ACL rules deny a command of a script that this node runs. */
  onDenied: (denied: ScriptDenial) => void = () => {}
  /** Null on a node without a Redis gateway. */
  receivers: Receivers | null = null

  constructor(options: ScriptServiceOptions) {
    this.#options = options
    this.#runner = new LuaRunner(options)
    this.#commands = new ScriptCommands(
      this.#runner,
      options.clock,
      (args) => this.#askScriptGroup(args),
      (denied) => this.onDenied(denied),
    )
  }

  preparerOf(group: GroupId): Preparer<KvCommand> {
    const { machine, clock } = this.#options
    return {
      isNeeded: containsScript,
      prepare: (batch) =>
        prepareBatch(
          {
            machine,
            clock,
            commands: this.#commands,
            receivers: this.receivers,
            ownership: this.#ownership(group),
          },
          batch,
        ),
    }
  }

  /** Stops the long scripts on this node. False if there are none. */
  kill(): boolean {
    return this.#runner.kill()
  }

  #ownership(group: GroupId): Ownership | null {
    const catalog = this.#options.catalog()
    if (catalog === null) return null
    return {
      hasAllSlots: soleGroup(catalog) === group,
      hasSlot: (slot) => groupOfSlot(catalog, slot) === group,
    }
  }

  #askScriptGroup(args: readonly ByteString[]): Promise<Reply> {
    const [catalog, router] = [this.#options.catalog(), this.#options.router()]
    const group = catalog === null ? null : groupOfSlot(catalog, SCRIPT_SLOT)
    if (group === null || router === null) return Promise.resolve(SLOTS_ARE_ELSEWHERE)
    const isWrite = kvCommands.get(args[0] as ByteString)?.info.flags.includes('write') === true
    const bytes = args.reduce((sum, argument) => sum + argument.length, 0)
    return new Promise((resolve) =>
      router.submit(
        { group, isWrite, command: { kind: 'client', args, session: null }, bytes, lane: null },
        {
          reply: (reply, tagged) => {
            if (tagged !== undefined && isOutOfScope(reply)) router.giveUp(tagged as KvCommand)
            resolve(reply)
          },
          fail: (failure) => resolve(error(redisErrorLine(failureError(failure)))),
        },
      ),
    )
  }
}
