/** The data browser keeps its selection in the URL's fragment, so that links, reloads and the back button work. */
import { useEffect, useState } from 'preact/hooks'

export type Route = {
  readonly [Name in
    | 'view'
    | 'db'
    | 'pattern'
    | 'type'
    | 'key'
    | 'database'
    | 'collection'
    | 'filter'
    | 'text'
    | 'like'
    | 'field'
    | 'sort'
    | 'order'
    | 'id']?: string | undefined
}

export function useRoute(): Route {
  const [fragment, setFragment] = useState(location.hash)
  useEffect(() => {
    const follow = (): void => setFragment(location.hash)
    addEventListener('hashchange', follow)
    follow()
    return () => removeEventListener('hashchange', follow)
  }, [])
  return Object.fromEntries(new URLSearchParams(fragment.slice(1)))
}

export function linkTo(route: Route): string {
  return `#${toQuery(route)}`
}

export function navigate(route: Route): void {
  location.hash = linkTo(route)
}

/** Omits the undefined values. */
export function toQuery(values: Readonly<Record<string, string | undefined>>): string {
  const given = Object.entries(values).filter((pair): pair is [string, string] => pair[1] !== undefined)
  return new URLSearchParams(given).toString()
}
