// The stock clients that build by BuildKit's protocol, as far as this machine has them.

import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { ALL_DOCKERS, hasPlugin, majorVersion, PLUGIN_CONFIG } from '../../support/docker-clients.js'
import { start } from '../../support/run.js'
import type { LabHost } from '../support.js'

/** buildx speaks gRPC to the engine; docker 18.09 to 22 alone has a session beside `POST /build?version=2`. */
export interface BuildClient {
  readonly docker: string
  readonly kind: 'buildx' | 'session'
}

export function buildClients(): BuildClient[] {
  return ALL_DOCKERS.flatMap((docker): BuildClient[] => {
    const major = majorVersion(docker)
    if (major >= 18 && major < 23) return [{ docker, kind: 'session' }]
    return hasPlugin(docker, 'buildx') ? [{ docker, kind: 'buildx' }] : []
  })
}

export const hasCompose = (client: BuildClient): boolean => hasPlugin(client.docker, 'compose')

/** By path: a text, with the mode where it is not 0644; or a link. */
export type Files = Readonly<Record<string, string | readonly [text: string, mode: number] | { readonly link: string }>>

export function writeFiles(dir: string, files: Files): void {
  for (const [path, what] of Object.entries(files)) {
    const place = join(dir, path)
    mkdirSync(dirname(place), { recursive: true })
    rmSync(place, { recursive: true, force: true })
    if (typeof what === 'object' && 'link' in what) symlinkSync(what.link, place)
    else {
      const [text, mode] = typeof what === 'string' ? [what, 0o644] : what
      writeFileSync(place, text, { mode })
    }
  }
}

export interface Built {
  readonly status: number
  readonly stdout: string
  /** What the client said meanwhile. */
  readonly text: string
}

export class Context {
  readonly dir = mkdtempSync(join(tmpdir(), 'shoal-build-'))

  constructor(
    private readonly client: BuildClient,
    private readonly host: LabHost,
    files: Files,
  ) {
    this.write(files)
  }

  write(files: Files): void {
    writeFiles(this.dir, files)
  }

  build(...args: string[]): Promise<Built> {
    return this.run(['build', '--progress=plain', ...args, '.'])
  }

  run(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Built> {
    return this.start(args, env).done
  }

  /** A line of the shell, with $DOCKER as the client. */
  shell(line: string): Promise<Built> {
    return this.start(['-c', line], { DOCKER: this.client.docker }, 'sh').done
  }

  start(args: readonly string[], env: Readonly<Record<string, string>> = {}, program = this.client.docker) {
    const { running, done } = start(program, args, {
      cwd: this.dir,
      env: {
        ...process.env,
        DOCKER_HOST: `unix://${this.host.socket}`,
        DOCKER_CONFIG: PLUGIN_CONFIG,
        DOCKER_BUILDKIT: '1',
        DOCKER_CLI_HINTS: 'false',
        ...env,
      },
      timeout: 120_000,
    })
    return { running, done: done.then(({ stderr, ...rest }): Built => ({ ...rest, text: stderr })) }
  }

  remove(): void {
    rmSync(this.dir, { recursive: true, force: true })
  }
}

/** Steps of instructions that were not taken from the cache, FROM left out: "[2/3] RUN x" is "2/3". */
export function ranSteps(text: string): string[] {
  const names = new Map<string, string>()
  const cached = new Set<string>()
  for (const [, id, rest] of text.matchAll(/^#(\d+) (.*)$/gm)) {
    const name = /^\[([^\]]*\d+\/\d+)\] (?!FROM)/.exec(rest!)?.[1]
    if (name && !names.has(id!)) names.set(id!, name)
    if (rest === 'CACHED') cached.add(id!)
  }
  return [...names].flatMap(([id, name]) => (cached.has(id) ? [] : [name])).sort()
}
