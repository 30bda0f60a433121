/** The `notify-keyspace-events` setting, and the pub/sub messages that it selects for a key event. */
import type { MachineEvent } from '../base/machine.ts'
import type { Message } from './subscriptions.ts'

/** The event classes that `A` stands for, in the order in which Redis prints the letters. */
const ALL_CLASSES = 'g$lshzxetd'
export const NOTIFICATION_FLAGS_ERROR = "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."

/** Returns the flags with `A` expanded, or null if a letter is unknown. */
export function parseNotificationFlags(text: string): string | null {
  if (!/^[Ag$lshzxeKEtmdn]*$/.test(text)) return null
  const letters = text.replace('A', ALL_CLASSES)
  return `${ALL_CLASSES}nKEm`.replace(/./g, (letter) => (letters.includes(letter) ? letter : ''))
}

export function formatNotificationFlags(flags: string): string {
  return flags.replace(ALL_CLASSES, 'A')
}

export function messagesOfEvent(event: MachineEvent, flags: string): readonly Message[] {
  if (event.kind === 'message') return [event]
  const { eventClass, database, key, name } = event
  if (!flags.includes(eventClass)) return []
  const messages: Message[] = []
  if (flags.includes('K'))
    messages.push({ channel: `__keyspace@${database}__:${key}`, payload: name, isSharded: false })
  if (flags.includes('E'))
    messages.push({ channel: `__keyevent@${database}__:${name}`, payload: key, isSharded: false })
  return messages
}
