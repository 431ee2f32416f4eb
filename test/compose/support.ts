import {
  type Files,
  findProject,
  loadProject,
  type Project,
  selectServices,
  withoutUnused,
} from '../../src/compose/index.js'
import { checkForSwarm } from '../../src/compose/stack/index.js'
import type { Case } from './cases.js'

export const ROOT = '/tmp/shoal-compose-cases'

/** A disk that holds these files and nothing else. */
export const diskOf = (files: ReadonlyMap<string, string | Uint8Array>): Files => ({
  home: '/home/user',
  read: (path) => {
    const content = files.get(path)
    return content === undefined ? null : typeof content === 'string' ? new TextEncoder().encode(content) : content
  },
})

export function loadCase(c: Case, services: readonly string[] = []): Project {
  const dir = `${ROOT}/${c.name}`
  const files = diskOf(new Map([...c.files].map(([path, text]) => [`${dir}/${path}`, text])))
  const flag = (name: string): string[] => c.args.flatMap((a, i) => (c.args[i - 1] === name ? [a] : []))
  const request = {
    files: flag('-f'),
    profiles: flag('--profile'),
    envFiles: flag('--env-file'),
    projectDirectory: flag('--project-directory')[0] ?? null,
    name: null,
    workingDirectory: dir,
    environment: { HOME: '/home/user', PWD: dir, ...c.env },
  }
  const warn = (): void => {}
  return withoutUnused(selectServices(loadProject(files, { ...findProject(files, request, warn), warn }), services))
}

/** A project "p" of one file, or of several: names and texts. Warnings are collected. */
export function projectOf(
  text: string | Uint8Array,
  others: Readonly<Record<string, string>> = {},
  o: {
    readonly environment?: Readonly<Record<string, string>>
    readonly warnings?: string[]
    readonly files?: readonly string[]
  } = {},
): Project {
  const all = new Map<string, string | Uint8Array>([['/p/compose.yaml', text]])
  for (const [name, content] of Object.entries(others)) all.set(`/p/${name}`, content)
  return withoutUnused(
    loadProject(diskOf(all), {
      files: (o.files ?? ['compose.yaml']).map((f) => `/p/${f}`),
      directory: '/p',
      name: null,
      lookup: (n) => o.environment?.[n],
      profiles: [],
      warn: (w) => o.warnings?.push(w),
    }),
  )
}

/** The stack "s" of one file. */
export function stackOf(text: string, others: Readonly<Record<string, string>> = {}, warnings: string[] = []): Project {
  const p = loadProject(diskOf(new Map([['/p/stack.yaml', text], ...Object.entries(others)])), {
    files: ['/p/stack.yaml'],
    directory: '/p',
    name: 's',
    lookup: () => undefined,
    profiles: [],
    isStack: true,
    warn: (w) => warnings.push(w),
  })
  checkForSwarm(p, (w) => warnings.push(w))
  return p
}
