/** Building blocks of the data browser. As in widgets.ts, stored text only ever becomes a text node. */
import { type ComponentChildren, h } from 'preact'
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks'
import { formatClock } from './format.ts'
import type { Loaded, Paged } from './use-data.ts'

type PanelProps = {
  readonly label: string
  readonly title: string
  readonly closeLink: string
  readonly children?: ComponentChildren
}

/** The details of the selected key or row. It takes the focus, and on a narrow screen it replaces the list. */
export function Panel({ label, title, closeLink, children }: PanelProps): ComponentChildren {
  const element = useRef<HTMLElement>(null)
  useEffect(() => element.current?.focus(), [])
  const onKeyDown = ({ key }: KeyboardEvent): void => {
    if (key === 'Escape') location.hash = closeLink
  }
  return h(
    'section',
    { class: 'card panel', 'aria-label': label, tabIndex: -1, ref: element, onKeyDown },
    h(
      'header',
      null,
      h('h2', { class: 'stored' }, title),
      h('a', { class: 'button', href: closeLink }, 'Close'),
    ),
    children,
  )
}

type ListProps = {
  readonly label: string
  /** The key or row whose panel is open. Its link has the same text as `data-name`. */
  readonly selected: string | undefined
  readonly children?: ComponentChildren
}

/**
 * The card with the keys or rows. If a navigation removes the focused element, for example by closing the panel, the focus
 * moves to the link of that panel, or else to the card.
 */
export function List({ label, selected, children }: ListProps): ComponentChildren {
  const element = useRef<HTMLElement>(null)
  const last = useRef({ selected, fragment: location.hash })
  useLayoutEffect(() => {
    const before = last.current
    last.current = { selected, fragment: location.hash }
    if (before.fragment === location.hash || document.activeElement !== document.body) return
    const links = Array.from(element.current?.querySelectorAll<HTMLElement>('a[data-name]') ?? [])
    const link = links.find(({ dataset }) => dataset['name'] === before.selected)
    if (link === undefined) element.current?.focus({ preventScroll: true })
    else link.focus()
  })
  return h('section', { class: 'card list', 'aria-label': label, tabIndex: -1, ref: element }, children)
}

/** `submit` reads a control by its name; an empty one is undefined. */
export function form(
  submit: (read: (name: string) => string | undefined) => void,
  ...controls: ComponentChildren[]
): ComponentChildren {
  const onSubmit = (event: Event): void => {
    event.preventDefault()
    const values = new FormData(event.currentTarget as HTMLFormElement)
    submit((name) => (values.get(name) as string | null) || undefined)
  }
  return h('form', { class: 'controls', onSubmit }, ...controls)
}

export function textBox(
  label: string,
  name: string,
  value: string | undefined,
  placeholder: string,
  isInvalid = false,
): ComponentChildren {
  // Keep the user's input across renders; replace it only when the value in the URL changes.
  const follow = (input: HTMLInputElement | null): void => {
    if (input === null || input.dataset['applied'] === (value ?? '')) return
    input.dataset['applied'] = value ?? ''
    input.value = value ?? ''
  }
  const hints = { placeholder, autocomplete: 'off', autocapitalize: 'off', spellcheck: false } as const
  return h(
    'label',
    { class: 'wide' },
    label,
    h('input', { type: 'search', name, ref: follow, 'aria-invalid': isInvalid, ...hints }),
  )
}

/** A choice submits its whole form, so that the text in the other controls applies too. */
export function choice(
  label: string,
  name: string,
  value: string,
  options: readonly string[],
): ComponentChildren {
  const onChange = (event: Event): void => (event.currentTarget as HTMLSelectElement).form?.requestSubmit()
  return h(
    'label',
    null,
    label,
    h(
      'select',
      { name, value, onChange, 'aria-label': label },
      options.map((option) => h('option', { value: option }, option)),
    ),
  )
}

export function failureLine(failure: string | null): ComponentChildren {
  return failure !== null && h('p', { class: 'failure', role: 'alert' }, failure)
}

/** Shows the failure, or else the last reply, dimmed while the next one loads. */
export function results<Reply>(
  { reply, readMs, failure, isLoading, isLate }: Loaded<Reply>,
  show: (reply: Reply) => ComponentChildren,
): ComponentChildren {
  if (failure !== null) return failureLine(failure)
  const age = reply === null ? '' : ` The data below is old: it is from ${formatClock(readMs)}.`
  return [
    failureLine(isLate ? `The node has not responded yet.${age}` : null),
    h(
      'div',
      { class: 'results', 'aria-busy': isLoading },
      reply === null ? !isLate && h('p', { class: 'empty' }, 'Loading…') : show(reply),
    ),
  ]
}

/**
 * Place it above the results, so that the Tab key reaches it before the links of the rows. The buttons are never `disabled`,
 * which would drop the keyboard focus on the last page.
 */
export function pager(
  { page, hasPages, previous, next, isLoading, isLate }: Paged<unknown>,
  note: string,
  loadingNote = 'Loading…',
): ComponentChildren {
  const button = (text: string, act: (() => void) | null): ComponentChildren =>
    h('button', { type: 'button', 'aria-disabled': act === null, onClick: () => act?.() }, text)
  return h(
    'div',
    { class: 'pager' },
    h('span', { class: 'muted', role: 'status' }, !isLate && (isLoading ? loadingNote : note)),
    hasPages && [button('Previous', previous), h('span', null, `Page ${page}`), button('Next', next)],
  )
}

export function showAllButton(onClick: () => void): ComponentChildren {
  return h('button', { type: 'button', class: 'show-all', onClick }, 'Show all')
}

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

/** Indents a JSON object or array without parsing its numbers, which would round large integers. Other text is unchanged. */
export function indentJson(text: string): string {
  if (!/^\s*(\{|\[\s*[[{])/.test(text) || !isJson(text)) return text
  let depth = 0
  const newLine = (): string => `\n${'  '.repeat(Math.min(depth, 16))}`
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[[^[\]{}"]*\]|[[\]{},:]|\s+/g, (token) => {
    if (token === '{' || token === '[') depth += 1
    if (token === '}' || token === ']') depth -= 1
    if (token === '{' || token === '[' || token === ',') return token + newLine()
    if (token === '}' || token === ']') return newLine() + token
    return token === ':' ? ': ' : token.trim()
  })
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}
