// A host with a folder of Compose files, where `docker compose` and `shoal compose` work on the same projects.

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { BUSYBOX, call, type Lab, SHOAL, webRootfs } from '../../src/lab/index.js'
import { lab } from '../integration/support.js'
import { ALL_DOCKERS, hasPlugin, PLUGIN_CONFIG } from '../support/docker-clients.js'
import { type Running, run, start } from '../support/run.js'
import { Terminal } from '../support/terminal.js'

export type Client = 'docker' | 'shoal'
type Variables = Readonly<Record<string, string>>

export interface Outcome {
  readonly status: number
  readonly out: string
  readonly err: string
}

export const whyNoHost = (): string | null =>
  process.getuid?.() !== 0 ? 'a lab needs root' : existsSync(BUSYBOX) ? null : `${BUSYBOX} is missing`

/** A docker client with the Compose plugin; empty if there is none. */
export const STOCK = ALL_DOCKERS.find((docker) => hasPlugin(docker, 'compose')) ?? ''

export class Turns {
  readonly directory = mkdtempSync(join(tmpdir(), 'shoal-compose-'))
  /** Those that are installed. */
  readonly clients: readonly Client[]
  /** `docker compose watch` leaves a PID file here, and refuses to start while any process has that PID. */
  readonly #runtimeDirectory = mkdtempSync(join(tmpdir(), 'shoal-compose-run-'))
  readonly #started: Running[] = []

  private constructor(readonly lab: Lab) {
    this.clients = STOCK ? ['docker', 'shoal'] : ['shoal']
  }

  static async open(): Promise<Turns> {
    const turns = new Turns(await lab('compose', '10.89.79', 1, 0))
    await call(turns.socket, 'POST', '/images/create?fromSrc=-&repo=busybox&tag=latest&changes=ENV%20PATH%3D%2Fbin', {
      stream: webRootfs(),
    })
    return turns
  }

  async close(): Promise<void> {
    // A failed test can leave a command running, which would keep the test process from exiting.
    for (const { running } of this.#started) running.kill('SIGINT')
    await this.lab.down()
    for (const directory of [this.directory, this.#runtimeDirectory])
      rmSync(directory, { recursive: true, force: true })
  }

  get socket(): string {
    return this.lab.host('m1').socket
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.directory, name), text)
  }

  read(name: string): string {
    return readFileSync(join(this.directory, name), 'utf8')
  }

  #options(more: Variables = {}): { cwd: string; env: NodeJS.ProcessEnv } {
    const own = {
      SHOAL_HOST: '',
      DOCKER_HOST: `unix://${this.socket}`,
      TOKEN: 'hush',
      XDG_RUNTIME_DIR: this.#runtimeDirectory,
    }
    return { cwd: this.directory, env: { ...process.env, DOCKER_CONFIG: PLUGIN_CONFIG, ...own, ...more } }
  }

  /** The other one, where there are two. */
  other(client: Client): Client {
    return this.clients.find((c) => c !== client) ?? client
  }

  async run(client: Client, args: readonly string[], env?: Variables): Promise<Outcome> {
    const program = client === 'shoal' ? SHOAL : STOCK
    const r = await run(program, ['compose', '-p', 'turns', ...args], { ...this.#options(env), timeout: 90_000 })
    // docker compose clears the line before each one of a container, also where there is no terminal.
    return { status: r.status, out: r.stdout.replaceAll('\u001b[2K', ''), err: r.stderr }
  }

  /** One that goes on until somebody does something. */
  start(client: Client, args: string): Running {
    const words = ['compose', '-p', 'turns', ...args.split(' ')]
    const started = start(client === 'shoal' ? SHOAL : STOCK, words, this.#options())
    this.#started.push(started)
    return started
  }

  /** `shoal compose` at a terminal. */
  terminal(args: string, env?: Variables): Terminal {
    return new Terminal(`${SHOAL} compose -p turns ${args}`, this.#options(env))
  }

  /** What it prints; it must end well. */
  async does(t: ExecutionContext, client: Client, args: string, env?: Variables): Promise<string> {
    const r = await this.run(client, args.split(' '), env)
    t.is(r.status, 0, `${client} compose ${args}: ${r.err}`)
    return r.out.trim()
  }

  /** A call of the Engine API. */
  call<T>(method: 'GET' | 'POST', path: string): Promise<T> {
    return call<T>(this.socket, method, path)
  }

  /** Containers by name, with their states. */
  async ids(): Promise<Record<string, string>> {
    const all = await this.call<{ Id: string; Names: string[]; State: string }[]>('GET', '/containers/json?all=1')
    return Object.fromEntries(all.map((c) => [c.Names[0]!, `${c.Id} ${c.State}`]))
  }
}
