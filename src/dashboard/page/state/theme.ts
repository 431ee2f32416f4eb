import { readSetting, writeSetting } from './api.js'
import { Store } from './store.js'

export type Theme = 'light' | 'dark'

const THEME_KEY = 'shoal.theme'
const prefersDark = matchMedia('(prefers-color-scheme: dark)')
const systemTheme = (): Theme => (prefersDark.matches ? 'dark' : 'light')

export const themeStore = new Store<Theme>('light')

function show(theme: Theme): void {
  document.documentElement.dataset.theme = theme
  themeStore.set(theme)
}

/** Shows the theme that the user chose, or else the system's. */
export function followTheme(): void {
  const read = (): void => {
    const chosen = readSetting(THEME_KEY)
    show(chosen === 'light' || chosen === 'dark' ? chosen : systemTheme())
  }
  prefersDark.addEventListener('change', read)
  read()
}

/** Choosing the system's theme means following the system again. */
export function chooseTheme(theme: Theme): void {
  writeSetting(THEME_KEY, theme === systemTheme() ? '' : theme)
  show(theme)
}
