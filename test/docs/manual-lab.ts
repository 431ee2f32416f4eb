import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { webChanges, webRootfs } from '../../src/lab/index.js'
import { call, clock, type Lab, lab, SHOALD } from '../integration/support.js'
import { fits } from './expected-output.js'
import { commandsOf, kindOf, type Step, WITHOUT_M3 } from './marks.js'
import type { Block } from './pages.js'
import { blocksWithSetup } from './setup.js'

/** The addresses that the pages show. */
const SUBNET = '192.0.2'
/** Images of Docker Hub that the pages name; here they are the lab's page, and its registry is Docker Hub's mirror. */
const IMAGES = ['nginx:latest', 'nginx:1.29', 'alpine:latest', 'postgres:17']
/** The document root of the official nginx image. */
const NGINX_ROOT = '/usr/share/nginx/html'
const EVENTUALLY_MS = 120_000
/** Between two attempts: each starts a command. */
const AGAIN_MS = 300
const COMMAND_MS = 240_000
const SLOW_MS = 2000

export interface PageRun {
  readonly count: number
  readonly slow: readonly string[]
  readonly faults: readonly string[]
}

/** The hosts m1, m2 and m3 of the manual, and the machine `client` beside them. */
export class ManualLab {
  /** Join tokens and keys that were printed last: `SWMTKN-1-...` in a command stands for them. */
  readonly #printed = new Map<string, string>()
  #hasM3 = true

  private constructor(
    readonly lab: Lab,
    readonly home: string,
  ) {}

  static async up({ name: labName = 'manual', subnet = SUBNET, images = IMAGES } = {}): Promise<ManualLab> {
    const registry = `${subnet}.254:5000`
    const made = await lab(labName, subnet, 3, 0, ['--registry-mirror', `http://${registry}`])
    const { socket } = made.host('m1')
    for (const image of images) {
      const [name, tag] = image.split(':') as [string, string]
      const repository = `${registry}/library/${name}`
      const changes = [...webChanges(NGINX_ROOT), `LABEL image=${image}`, 'STOPSIGNAL KILL']
        .map((c) => `changes=${encodeURIComponent(c)}`)
        .join('&')
      const query = `fromSrc=-&repo=${encodeURIComponent(repository)}&tag=${tag}&${changes}`
      await call(socket, 'POST', `/images/create?${query}`, { stream: webRootfs(undefined, NGINX_ROOT) })
      await call(socket, 'POST', `/images/${repository}/push?tag=${tag}`, { headers: { 'X-Registry-Auth': 'e30=' } })
      await call(socket, 'DELETE', `/images/${repository}:${tag}`)
    }
    return new ManualLab(made, mkdtempSync(join(tmpdir(), 'shoal-manual-')))
  }

  async down(): Promise<void> {
    await this.lab.down()
    rmSync(this.home, { recursive: true, force: true })
  }

  /** Runs a page's commands in order. Returns how many there were, the slow ones, and what is wrong with those that do not do what the page says. */
  runPage(page: string): Promise<PageRun> {
    const directory = join(this.home, page.replaceAll('/', '-'))
    mkdirSync(directory, { recursive: true })
    return this.runBlocks(blocksWithSetup(page), directory)
  }

  async runBlocks(blocks: readonly Block[], directory: string): Promise<PageRun> {
    const faults: string[] = []
    const slow: string[] = []
    let count = 0
    for (const b of blocks) {
      const kind = kindOf(b)
      if (kind === 'file') writeFileSync(join(directory, b.marks[0]!), `${b.text}\n`)
      if (kind !== 'run') continue
      await this.#switchM3(!b.marks.includes(WITHOUT_M3))
      for (const step of commandsOf(b)) {
        const begun = clock.monotonic()
        const wrong = await this.#fault(b, directory, step)
        const ms = clock.monotonic() - begun
        if (ms > SLOW_MS) slow.push(`${(ms / 1000).toFixed(1)} s: ${step.command.split('\n')[0]}`)
        if (wrong) faults.push(wrong)
        count++
      }
    }
    return { count, slow, faults }
  }

  async #switchM3(on: boolean): Promise<void> {
    if (on === this.#hasM3) return
    const m3 = this.lab.host('m3')
    await (on ? this.lab.start(m3) : this.lab.kill(m3))
    this.#hasM3 = on
  }

  async #fault(b: Block, directory: string, { command, output }: Step): Promise<string | null> {
    const fails = b.marks.includes('fails')
    const deadline = clock.monotonic() + (b.marks.includes('eventually') ? EVENTUALLY_MS : 0)
    for (;;) {
      const r = await this.runCommand(b.marks[0]!, directory, command)
      if ((r.status !== 0) === fails && (output === null || fits(output, r.output))) return null
      if (clock.monotonic() >= deadline)
        return `${b.page}:${b.line}: ${command}\nended with ${r.status} and printed\n${r.output}`
      await clock.sleep(AGAIN_MS)
    }
  }

  runCommand(host: string, directory: string, command: string): Promise<{ status: number; output: string }> {
    const netns = host === 'client' ? this.lab.plan.switchNetns : this.lab.host(host).netns
    const address = `unix://${host === 'client' ? '/nonexistent' : this.lab.host(host).socket}`
    const whole = command.replace(/(SWM[A-Z]+-1-)\.\.\./g, (all, kind: string) => this.#printed.get(kind) ?? all)
    // The addresses of the pages count as public, and wireguard-go would slow down all their traffic.
    const script = `sudo() { "$@"; }\nexec 2>&1\n${whole.replace(`swarm init --advertise-addr ${SUBNET}.11`, '$& --data-path vxlan')}`
    const path = `${resolve(dirname(SHOALD))}:${process.env.PATH}`
    return new Promise((done, reject) => {
      const p = spawn('nsenter', [`--net=/run/netns/${netns}`, 'sh', '-ec', script], {
        cwd: directory,
        env: { ...process.env, HOME: this.home, DOCKER_HOST: address, SHOAL_HOST: address, PATH: path },
        stdio: ['ignore', 'pipe', 'inherit'],
        timeout: COMMAND_MS,
      })
      let output = ''
      p.stdout.on('data', (b) => {
        output += b
      })
      p.on('error', reject)
      p.on('close', (code) => {
        for (const [all, kind] of output.matchAll(/(SWM[A-Z]+-1-)[\w+/-]+/g)) this.#printed.set(kind!, all)
        done({ status: code ?? 128, output })
      })
    })
  }
}
