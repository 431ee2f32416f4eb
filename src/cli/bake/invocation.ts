import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { LINK } from '../../bake/select.js'
import type { Target } from '../../bake/target.js'
import { isRemote } from '../build/build-context.js'
import type { BuildFlags } from '../build/flags.js'
import { Exit, size } from '../command.js'

/** A target as one call of `build`. */
export interface Invocation {
  readonly path: string
  readonly flags: BuildFlags
  /** Contexts that are other targets: the context's name → the target's. */
  readonly links: ReadonlyMap<string, string>
  /** Removes the temporary files of this call. */
  readonly close: () => void
}

const pairs = (all: Readonly<Record<string, string>> = {}): string[] => Object.entries(all).map(([k, v]) => `${k}=${v}`)
const LOCAL = /^cwd:\/\//

/** Makes the call for a target. @param common flags that all targets get */
export function invocationOf(name: string, t: Target, common: Partial<BuildFlags>): Invocation {
  const path = (t.context ?? '.').replace(LOCAL, '') || '.'
  if (path === '-' || t.dockerfile === '-')
    throw new Exit(1, `target ${name}: standard input is reserved for the bake file`)
  const contexts = Object.entries(t.contexts ?? {}).filter(([, value]) => value !== '')
  const links = contexts.filter(([, value]) => value.startsWith(LINK))
  const own = contexts.filter(([, value]) => !value.startsWith(LINK))
  const tempDir = t['dockerfile-inline'] === undefined ? null : mkdtempSync(join(tmpdir(), 'shoal-bake-'))
  if (tempDir) writeFileSync(join(tempDir, 'Dockerfile'), t['dockerfile-inline']!)
  const given = (t.dockerfile ?? 'Dockerfile').replace(LOCAL, '')
  const file = tempDir ? join(tempDir, 'Dockerfile') : isRemote(path) || isAbsolute(given) ? given : join(path, given)
  const flags: BuildFlags = {
    ...{ rm: true, cache: t['no-cache'] !== true, network: t.network ?? 'default', file },
    addHost: pairs(t['extra-hosts']),
    allow: [...(t.entitlements ?? [])],
    annotation: [...(t.annotations ?? [])],
    attest: [...(t.attest ?? [])],
    buildArg: pairs(t.args),
    buildContext: own.map(([context, value]) => `${context}=${value.replace(LOCAL, '')}`),
    cacheFrom: [...(t['cache-from'] ?? [])],
    cacheTo: [...(t['cache-to'] ?? [])],
    label: pairs(t.labels),
    noCacheFilter: [...(t['no-cache-filter'] ?? [])],
    output: [...(t.output ?? [])],
    platform: (t.platforms ?? []).join(),
    pull: t.pull ?? false,
    secret: [...(t.secret ?? [])],
    ssh: [...(t.ssh ?? [])],
    tag: [...(t.tags ?? [])],
    ulimit: [...(t.ulimits ?? [])],
    ...(t.target ? { target: t.target } : {}),
    ...(t['shm-size'] ? { shmSize: size(t['shm-size']) } : {}),
    ...common,
  }
  return {
    ...{ path, flags },
    links: new Map(links.map(([context, value]) => [context, value.slice(LINK.length)])),
    close: () => tempDir && rmSync(tempDir, { recursive: true, force: true }),
  }
}
