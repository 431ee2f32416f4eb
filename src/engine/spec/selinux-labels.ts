import { invalid } from '../../common/index.js'

/** The labels of a container's processes and of its files; "" for none. */
export interface Labels {
  readonly process: string
  readonly mount: string
}

/** The labels on a host without SELinux. */
export const NO_LABELS: Labels = { process: '', mount: '' }

/** The labels that the host's policy has for containers (lxc_contexts(5)). */
export interface PolicyContexts {
  readonly process: string
  readonly file: string
}

/** How many categories there are. A container has two of them, which distinguish it from the others. */
const CATEGORIES = 1024

/** A label has the form user:role:type:level. The level may contain colons. */
interface Context {
  user: string
  role: string
  type: string
  level: string
}

function parseContext(text: string): Context {
  const [user = '', role = '', type = '', ...level] = text.split(':')
  return { user, role, type, level: level.join(':') }
}

const formatContext = ({ user, role, type, level }: Context): string =>
  [user, role, type, ...(level === '' ? [] : [level])].join(':')

/** The level of a label. */
export const levelOf = (label: string): string => parseContext(label).level

/** Reads the policy's file. */
export function parsePolicyContexts(text: string): PolicyContexts {
  const value = (key: string): string => new RegExp(`^\\s*${key}\\s*=\\s*"?([^"\\s]+)"?`, 'm').exec(text)?.[1] ?? ''
  return { process: value('process'), file: value('file') }
}

/**
 * Two categories that no container in `taken` has. `pick` returns a whole number from 0 up to, but not including, its
 * argument.
 */
export function freeLevel(taken: ReadonlySet<string>, pick: (below: number) => number): string {
  // There are half a million pairs, so a free one is found soon.
  for (;;) {
    const [a, b] = [pick(CATEGORIES), pick(CATEGORIES)]
    const level = `s0:c${Math.min(a, b)},c${Math.max(a, b)}`
    if (a !== b && !taken.has(level)) return level
  }
}

/**
 * A container's labels: those of the policy at a level of its own, changed as `--security-opt label=` says. With
 * `disable` the processes have no label, and the files have one that no confined process may read. @throws invalid
 * `invalidLabel`
 */
export function containerLabels(policy: PolicyContexts, options: readonly string[], level: string): Labels {
  const file = { ...parseContext(policy.file), level }
  if (options.includes('disable'))
    return { process: '', mount: formatContext({ ...file, level: `s0:c${CATEGORIES - 2},c${CATEGORIES - 1}` }) }
  const process = { ...parseContext(policy.process), level }
  for (const option of options) {
    const [, key, value = ''] = /^(user|role|type|level|filetype):(.+)$/.exec(option) ?? []
    if (key === undefined)
      throw invalid(
        'invalidLabel',
        `bad label option "${option}": use disable, or user, role, type, level or filetype followed by ":" and a value`,
        { option },
      )
    if (key === 'filetype') file.type = value
    else process[key as keyof Context] = value
    if (key === 'level' || key === 'user') file[key] = value
  }
  return { process: policy.process === '' ? '' : formatContext(process), mount: formatContext(file) }
}

/** The label of files that all containers may use. */
export const sharedLabel = (mount: string): string => formatContext({ ...parseContext(mount), level: 's0' })

/** The options that give a new container the labels of another one, whose processes or memory it shares. */
export function sameLabels(process: string): string[] {
  const { user, role, type, level } = parseContext(process)
  if (process === '') return []
  return [`user:${user}`, `role:${role}`, `type:${type}`, ...(level === '' ? [] : [`level:${level}`])]
}

/** Relabeling these could prevent the host from booting or users from logging in. */
const SYSTEM_PATHS =
  /^\/(|bin|boot|dev|etc|etc\/(passwd|pki|shadow)|home|lib|lib64|media|opt|proc|root|run|sbin|srv|sys|tmp|usr|var|var\/(lib|log))$/

/** @throws invalid if the path is one of the host's own */
export function checkRelabel(path: string): void {
  if (SYSTEM_PATHS.test(path.replace(/\/+$/, '')) || path === '/')
    throw invalid(
      'relabelRefused',
      `SELinux relabeling of ${path} is not allowed: the host needs the labels that it has; leave :z and :Z off, or mount a directory below it`,
      { path },
    )
}
