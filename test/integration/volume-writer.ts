// A service that appends numbers to its volume, and acknowledges each in a directory that all hosts of the lab share.
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { call, type Lab, type LabHost, ok, until } from './support.js'

// It goes on writing for a moment after SIGTERM, so that a successor that starts too early shows.
const SCRIPT = `trap 'left=5' TERM
left=-1 n=$(tail -n 1 /data/log 2>/dev/null)
while [ $((left -= 1)) != 0 ]; do
  echo $((n += 1)) >>/data/log && dd if=/dev/null of=/data/log conv=notrunc,fsync 2>/dev/null && echo $n >>/acks/numbers
  sleep 0.1
done`

export interface VolumeJson {
  Status: string
  Home: { Hostname: string } | null
  Generation: number
  Copies: { Hostname: string; State: string }[]
  Move: { Phase: string; Attempt: number } | null
  Standby: { AgeSeconds: number | null } | null
  LastMove: { Error: string } | null
}

const linesOf = (path: string): string[] =>
  existsSync(path) ? readFileSync(path, 'utf8').split('\n').slice(0, -1) : []

/** The service `db` with the volume `data`. */
export class Writer {
  readonly #acks: string

  constructor(private readonly lab: Lab) {
    this.#acks = join(lab.plan.dir, 'acks')
    mkdirSync(this.#acks)
  }

  async create(manager: LabHost, image: string, ...flags: string[]): Promise<void> {
    const mounts = ['--mount', 'src=data,dst=/data', '--mount', `type=bind,src=${this.#acks},dst=/acks`]
    const quick = ['--restart-delay', '100ms', '--update-monitor', '0s', '--update-failure-action', 'continue']
    await ok(
      manager,
      'service',
      'create',
      '-d',
      '--name',
      'db',
      ...mounts,
      ...quick,
      ...flags,
      image,
      'sh',
      '-c',
      SCRIPT,
    )
    await this.writes()
  }

  get acknowledged(): number {
    return linesOf(join(this.#acks, 'numbers')).length
  }

  /** Resolves when further numbers have been acknowledged. */
  async writes(): Promise<void> {
    const before = this.acknowledged
    await until('the writer acknowledges numbers', 120, async () => this.acknowledged > before + 1)
  }

  volume(manager: LabHost): Promise<VolumeJson> {
    return call<VolumeJson>(manager.socket, 'GET', '/shoal/volumes/data', { timeoutMs: 30_000 })
  }

  async home(manager: LabHost): Promise<LabHost> {
    return this.lab.host(
      (await until('the volume has a home', 60, async () => (await this.volume(manager)).Home)).Hostname,
    )
  }

  dataOn = (host: LabHost): string => join(host.dataRoot, 'volumes/data/_data')

  /** Numbers out of order, as from two writers or a stale copy, and those that the home does not have. */
  violations(home: LabHost): string[] {
    const acknowledged = linesOf(join(this.#acks, 'numbers'))
    const stored = new Set(linesOf(join(this.dataOn(home), 'log')))
    return [
      ...acknowledged.flatMap((n, i) =>
        Number(n) > Number(acknowledged[i - 1] ?? 0) ? [] : [`${n} follows ${acknowledged[i - 1]}`],
      ),
      ...acknowledged.flatMap((n) => (stored.has(n) ? [] : [`${n} is missing on ${home.name}`])),
    ].slice(0, 10)
  }
}
