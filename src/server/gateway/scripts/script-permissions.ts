/** Checks the commands of a script against the ACL rules that the caller's gateway sent with it. */
import type { ByteString } from '../../../base/bytes.ts'
import type { Denial } from '../../../redis/acl/denial.ts'
import { RuleChecker } from '../../../redis/acl/rule-checker.ts'
import type { ScriptCaller } from '../../../state/keys/command.ts'
import type { CommandInfo } from '../../../state/keys/command-info.ts'

export type ScriptDenial = {
  readonly caller: ScriptCaller
  readonly info: CommandInfo
  readonly denial: Denial
}

export type CallerCheck = (info: CommandInfo, args: readonly ByteString[]) => ScriptDenial | null

const CHECKERS_MAX = 64

export class ScriptPermissions {
  readonly #checkers = new Map<string, RuleChecker>()

  checkOf(caller: ScriptCaller | undefined): CallerCheck {
    if (caller === undefined) return () => null
    const checker = this.#checkerOf(caller.rules)
    return (info, args) => {
      const denial = checker.check(info, args)
      return denial === null ? null : { caller, info, denial }
    }
  }

  #checkerOf(rules: readonly ByteString[]): RuleChecker {
    // A line break is a safe separator, because rules contain none.
    const text = rules.join('\n')
    let checker = this.#checkers.get(text)
    if (checker === undefined) {
      if (this.#checkers.size === CHECKERS_MAX) this.#checkers.clear()
      checker = new RuleChecker(rules)
      this.#checkers.set(text, checker)
    }
    return checker
  }
}
