import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { createReadStream } from 'node:fs'
import { join } from 'node:path'
import { SHOAL } from '../../../src/lab/index.js'
import { netnsPath } from '../../../src/lab/kernel.js'
import { run } from '../../support/run.js'
import { call, type Lab, type LabHost, type Result } from '../support.js'

const APT_PORT = 8000

/** Downloads the packages of an example's images, once. Returns their directory. */
export const fetchPackagesOf = (example: string): string =>
  execFileSync('test/integration/examples/fetch.sh', [example], {
    stdio: ['ignore', 'pipe', 'inherit'],
    encoding: 'utf8',
  }).trim()

/** A stack of examples/ on a lab, operated from m1. */
export class Example {
  readonly admin: LabHost
  #aptServer: ChildProcess | undefined

  constructor(readonly lab: Lab) {
    this.admin = lab.host('m1')
  }

  /** Makes the image `debian` in the lab's registry, and serves the packages that the Dockerfile installs. */
  async prepareDebian(packages: string): Promise<void> {
    const { registry, subnet, switchNetns } = this.lab.plan
    const httpd = ['busybox', 'httpd', '-f', '-p', `${subnet}.254:${APT_PORT}`, '-h', join(packages, 'apt')]
    this.#aptServer = spawn('nsenter', [`--net=${netnsPath(switchNetns)}`, ...httpd], { stdio: 'inherit' })
    await call(this.admin.socket, 'POST', `/images/create?fromSrc=-&repo=${registry}/root`, {
      stream: createReadStream(join(packages, 'base.tar')),
    })
    const dockerfile = `FROM ${registry}/root
      ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
      RUN echo 'deb [trusted=yes] http://${subnet}.254:${APT_PORT} ./' >/etc/apt/sources.list`
    await this.publish('debian', dockerfile, packages)
  }

  async publish(name: string, dockerfile: string, context: string): Promise<void> {
    const image = `${this.lab.plan.registry}/${name}`
    await this.ok(['build', '-q', '-t', image, '-f', '-', context], { input: dockerfile })
    await this.ok(['push', '-q', image])
  }

  close(): void {
    this.#aptServer?.kill()
  }

  shoal(args: readonly string[], { input, env }: { input?: string; env?: object } = {}): Promise<Result> {
    return run('nsenter', [`--net=${netnsPath(this.admin.netns)}`, SHOAL, ...args], {
      env: { ...process.env, DOCKER_HOST: `unix://${this.admin.socket}`, DOCKER_CONFIG: '/nonexistent', ...env },
      input,
      timeout: 20 * 60_000,
    })
  }

  async ok(...args: Parameters<Example['shoal']>): Promise<string> {
    const r = await this.shoal(...args)
    if (r.status !== 0) throw new Error(`shoal ${args[0].join(' ')}: ${r.status}: ${r.stderr}${r.stdout}`)
    return r.stdout.trim()
  }
}
