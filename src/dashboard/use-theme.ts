/** The colour theme: the system's, until the user picks one. The choice is kept in the browser. */
import { useEffect, useLayoutEffect, useState } from 'preact/hooks'

export type Theme = 'light' | 'dark'

const STORAGE_KEY = 'holdfast-theme'
const PREFERS_DARK = matchMedia('(prefers-color-scheme: dark)')

export function useTheme(): readonly [Theme, (theme: Theme) => void] {
  const [chosen, setChosen] = useState(() => storage()?.getItem(STORAGE_KEY))
  // Read `matches` once rather than on every render: Chromium drops the change event if `matches` is read before it is
  // dispatched.
  const [prefersDark, setPrefersDark] = useState(() => PREFERS_DARK.matches)
  useEffect(() => {
    const follow = ({ matches }: MediaQueryListEvent): void => setPrefersDark(matches)
    PREFERS_DARK.addEventListener('change', follow)
    return () => PREFERS_DARK.removeEventListener('change', follow)
  }, [])
  const theme = (chosen ? chosen === 'dark' : prefersDark) ? 'dark' : 'light'
  useLayoutEffect(() => document.documentElement.setAttribute('data-theme', theme), [theme])
  const choose = (next: Theme): void => {
    storage()?.setItem(STORAGE_KEY, next)
    setChosen(next)
  }
  return [theme, choose]
}

/** Null if the browser blocks site data. */
function storage(): Storage | null {
  try {
    return localStorage
  } catch {
    return null
  }
}
