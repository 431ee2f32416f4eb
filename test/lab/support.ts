import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { cgroupRoots, mountPoints } from '../../src/lab/kernel.js'
import { SHOALD } from '../support/programs.js'
import { type Result, run } from '../support/run.js'

/** The command beside the daemon that tests use. */
export const SHOAL = join(dirname(SHOALD), 'shoal')

/** Runs `shoal lab` for one lab as a user does, with a home of its own and no engine on the machine. */
export class LabCommand {
  readonly dir = mkdtempSync(join(tmpdir(), 'shoal-lab-test-'))
  readonly env: NodeJS.ProcessEnv = {
    ...process.env,
    DOCKER_CONFIG: join(this.dir, 'docker'),
    DOCKER_HOST: `unix://${join(this.dir, 'no-engine.sock')}`,
    SHOAL_HOST: '',
  }

  /** `prefix` runs the command elsewhere, such as in another network namespace. */
  constructor(
    readonly name: string,
    readonly subnet: string,
    private readonly prefix: readonly string[] = [],
  ) {}

  words(verb: string, ...args: string[]): [string, string[]] {
    const [program, ...rest] = [...this.prefix, SHOAL, 'lab', verb, '--name', this.name, ...args]
    return [program!, rest]
  }

  /** Makes a page's commands or lab file use this lab and `port`. The page's name, subnet and port may be in use on this machine. */
  adapt(text: string, port: number): string {
    return text
      .replace(/shoal lab up\b/, `$& --subnet ${this.subnet}`)
      .replace(/shoal lab \w+/g, `$& --name ${this.name}`)
      .replace('context use lab', `context use ${this.name}`)
      .replace(/(?<=127\.0\.0\.1:)8080|8080(?=:8080)/g, String(port))
  }

  run(verb: string, ...args: string[]): Promise<Result> {
    return run(...this.words(verb, ...args), { env: this.env, cwd: this.dir, timeout: 900_000 })
  }

  /** Standard output, trimmed; throws with all output if the command fails. */
  async ok(verb: string, ...args: string[]): Promise<string> {
    const r = await this.run(verb, ...args)
    if (r.status !== 0) throw new Error(`lab ${verb} ${args.join(' ')}: ${r.status}: ${r.stdout}${r.stderr}`)
    return r.stdout.trim()
  }

  /** The error message of a command that has to fail. */
  async refused(verb: string, ...args: string[]): Promise<string> {
    const r = await this.run(verb, ...args)
    if (r.status === 0) throw new Error(`lab ${verb} ${args.join(' ')} succeeded: ${r.stdout}`)
    return r.stderr.trim()
  }

  daemonPid(host: string): number {
    return Number(readFileSync(`/var/lib/shoal-lab/${this.name}/${host}/shoald.pid`, 'utf8'))
  }

  /** The lab's mounts, network namespaces and cgroups on the machine. */
  kernelObjects(): string[] {
    const netns = existsSync('/run/netns') ? readdirSync('/run/netns') : []
    return [
      ...mountPoints().filter((m) => m.startsWith(`/var/lib/shoal-lab/${this.name}/`)),
      ...netns.filter((name) => name.startsWith(`${this.name}-`) || name.startsWith(`${this.name}_`)),
      ...cgroupRoots()
        .map((root) => join(root, 'shoal-lab', this.name))
        .filter((dir) => existsSync(dir)),
    ]
  }

  async close(): Promise<void> {
    await this.run('down')
    rmSync(this.dir, { recursive: true, force: true })
  }
}
