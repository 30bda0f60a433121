/** The data browser keeps its selection in the URL's fragment, so that links, reloads and the back button work. */
import { useEffect, useState } from 'preact/hooks'

export type Route = {
  readonly [Name in
    | 'view'
    | 'db'
    | 'pattern'
    | 'type'
    | 'key'
    | 'state'
    | 'database'
    | 'collection'
    | 'filter'
    | 'text'
    | 'like'
    | 'field'
    | 'sort'
    | 'order'
    | 'id']?: string | undefined
} & { readonly [Name in Trail]?: readonly string[] | undefined }

/**
 * The cursors that lead to the current page of the list (`after`) and of the open value (`valueAfter`). A cursor only leads
 * forward, so the Previous button needs those of all earlier pages.
 */
export type Trail = 'after' | 'valueAfter'

export function useRoute(): Route {
  const [, setFragment] = useState(location.hash)
  useEffect(() => {
    const follow = (): void => setFragment(location.hash)
    addEventListener('hashchange', follow)
    follow()
    return () => removeEventListener('hashchange', follow)
  }, [])
  // Read the URL instead of the state. A render can precede `hashchange`, and would then request the previous selection.
  const values = new URLSearchParams(location.hash.slice(1))
  const trails = { after: values.getAll('after'), valueAfter: values.getAll('valueAfter') }
  return { ...Object.fromEntries(values), ...trails }
}

export function linkTo(route: Route): string {
  return `#${toQuery(route)}`
}

export function navigate(route: Route): void {
  location.hash = linkTo(route)
}

/** Omits the undefined values, and repeats the name for each item of a list. */
export function toQuery(values: Readonly<Record<string, string | readonly string[] | undefined>>): string {
  const pairs = Object.entries(values).flatMap(([name, value = []]) =>
    [value].flat().map((item) => [name, item]),
  )
  return new URLSearchParams(pairs).toString()
}
