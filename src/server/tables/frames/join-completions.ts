/**
 * Each command that completes a job rewrites the records of its queue. A frame of several members therefore joins its
 * completions into one command for each queue.
 */

import { isCompletion } from '../../../state/keys/outbox/outbox-command.ts'
import type { Reply } from '../../../state/keys/reply.ts'
import type { KeyCommand } from './frame.ts'

type Commands = readonly KeyCommand[]

type JoinedCommands = {
  readonly commands: Commands
  /** Returns one reply for each of the original commands. A session may have recorded the replies of either form. */
  readonly divide: (replies: readonly Reply[]) => readonly Reply[]
}

export function joinCompletions(given: Commands): JoinedCommands {
  const completions = given.filter(isCompletion)
  if (completions.length < 2) return { commands: given, divide: (replies) => replies }
  const byQueue = Map.groupBy(completions, ({ args }) => args[1])
  // Joining moves completions forward, so leave out each queue that another command names.
  for (const command of given)
    if (!isCompletion(command)) for (const word of command.args) byQueue.delete(word)
  const joinedWith = (command: Commands[number]): Commands =>
    (isCompletion(command) ? byQueue.get(command.args[1]) : undefined) ?? [command]
  const isKept = (command: Commands[number]): boolean => joinedWith(command)[0] === command
  return {
    commands: given.filter(isKept).map((command) => {
      const all = joinedWith(command)
      if (all.length === 1) return command
      return {
        ...command,
        args: [...command.args.slice(0, 2), 'all', ...all.flatMap(({ args }) => args.slice(2))],
      }
    }),
    divide(replies) {
      if (replies.length === given.length) return replies
      let next = 0
      return given.map((command) => (isKept(command) ? (replies[next++] ?? null) : 1))
    },
  }
}
