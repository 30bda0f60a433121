/** Building blocks of the data browser. As in widgets.ts, stored text only ever becomes a text node. */
import { type ComponentChildren, h } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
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
  useEffect(() => {
    const opener = document.activeElement
    element.current?.focus()
    return () => {
      if (opener instanceof HTMLElement) opener.focus({ preventScroll: true })
    }
  }, [])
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

export function choice(
  label: string,
  value: string,
  options: readonly string[],
  choose: (value: string) => void,
): ComponentChildren {
  const onChange = (event: Event): void => choose((event.currentTarget as HTMLSelectElement).value)
  return h(
    'label',
    null,
    label,
    h(
      'select',
      { value, onChange, 'aria-label': label },
      options.map((option) => h('option', { value: option }, option)),
    ),
  )
}

export function failureLine(failure: string | null): ComponentChildren {
  return failure !== null && h('p', { class: 'failure', role: 'alert' }, failure)
}

/** Shows the failure, or else the last reply, dimmed while the next one loads. */
export function results<Reply>(
  { reply, failure, isLoading }: Loaded<Reply>,
  show: (reply: Reply) => ComponentChildren,
): ComponentChildren {
  if (failure !== null) return failureLine(failure)
  return h(
    'div',
    { class: 'results', 'aria-busy': isLoading },
    reply === null ? h('p', { class: 'empty' }, 'Loading…') : show(reply),
  )
}

/** The buttons are never `disabled`, which would drop the keyboard focus on the last page. */
export function pager(
  { page, previous, next, isLoading }: Paged<unknown>,
  note: string,
  loadingNote = 'Loading…',
): ComponentChildren {
  const button = (text: string, act: (() => void) | null): ComponentChildren =>
    h('button', { type: 'button', 'aria-disabled': act === null, onClick: () => act?.() }, text)
  return h(
    'footer',
    { class: 'pager' },
    h('span', { class: 'muted', role: 'status' }, isLoading ? loadingNote : note),
    (previous !== null || next !== null) && [
      button('Previous', previous),
      h('span', null, `Page ${page}`),
      button('Next', next),
    ],
  )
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
