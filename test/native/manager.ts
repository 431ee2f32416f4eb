// A service manager that speaks systemd's D-Bus on a socket, for programs that look for it at /run/systemd/private. It keeps what it is asked,
// and makes the groups of scopes as systemd does.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { slicePath } from '../../src/runtime/index.js'
import { FIELDS, type Field, message, Reader, type Value, Writer } from './dbus.js'
import { exec, type Output } from './helpers.js'

const [RETURN, ERROR, SIGNAL] = [2, 3, 4]

const PROPERTIES: Readonly<Record<string, string>> = {
  'org.freedesktop.systemd1.Manager.ControlGroup': '',
  'org.freedesktop.systemd1.Manager.SystemState': 'stopping',
  'org.freedesktop.systemd1.Service.ControlGroup': '/shoal.slice/shoal-containers.service',
}

export interface Asked {
  readonly member: string
  readonly unit: string
  readonly properties: Readonly<Record<string, Value>>
}

const v2Mount = (): string => {
  const line = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .find((l) => l.includes(' - cgroup2 '))
  if (!line) throw new Error('no cgroup v2 is mounted')
  return line.split(' ')[4]!
}

export class Manager {
  readonly asked: Asked[] = []
  readonly #refusals: (readonly [member: string, name: string, words: string])[] = []
  /** How the next job ends. */
  result = 'done'
  readonly #server: Server
  #serial = 0

  private constructor(private readonly dir: string) {
    this.#server = createServer((s) => this.#serve(s)).listen(join(dir, 'private'))
  }

  /** `dir`: an empty folder for its socket. */
  static start(dir: string): Manager {
    mkdirSync(dir, { recursive: true })
    return new Manager(dir)
  }

  close(): void {
    this.#server.close()
    for (const { unit, properties } of this.asked.filter((a) => a.properties['PIDs']))
      for (let dir = this.groupOf(unit, String(properties['Slice'])); dir !== v2Mount(); dir = dirname(dir))
        if (existsSync(dir) && readdirSync(dir, { withFileTypes: true }).every((e) => !e.isDirectory())) rmdirSync(dir)
  }

  /** Answers the next call of `member` with an error. */
  refuse(member: string, name: string, words: string): void {
    this.#refusals.push([member, name, words])
  }

  /** On this side, where other hierarchies may be mounted beside the v2 tree. */
  groupOf(unit: string, slice: string): string {
    return join(v2Mount(), slicePath(slice), unit)
  }

  /** Runs a command where this is the machine's manager, and the v2 tree the only one. */
  run(command: readonly string[]): Promise<Output> {
    const view = `for m in $(grep -E ' - cgroup2? ' /proc/self/mountinfo | cut -d' ' -f5); do umount "$m" || exit 9; done
      mountpoint -q /sys/fs/cgroup && umount /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup || exit 9
      mkdir -p /run/systemd && mount --bind "$0" /run/systemd && exec "$@"`
    return exec('unshare', ['-m', 'sh', '-c', view, this.dir, ...command])
  }

  #serve(s: Socket): void {
    let got = Buffer.alloc(0)
    let isLoggedIn = false
    s.on('error', () => {})
    s.on('data', (d: Buffer) => {
      got = Buffer.concat([got, d])
      if (!isLoggedIn) {
        const end = got.indexOf('BEGIN\r\n')
        if (end < 0) return
        isLoggedIn = got.toString('latin1', 0, end) === `\0AUTH EXTERNAL ${Buffer.from('0').toString('hex')}\r\n`
        s.write(isLoggedIn ? 'OK 0123456789abcdef\r\n' : 'REJECTED\r\n')
        got = got.subarray(end + 7)
      }
      while (got.length >= 16) {
        const fieldsEnd = 16 + got.readUInt32LE(12)
        const bodyAt = Math.ceil(fieldsEnd / 8) * 8
        const end = bodyAt + got.readUInt32LE(4)
        if (got.length < end) return
        const fields = new Map(
          (new Reader(got.subarray(0, fieldsEnd), 12).one('a(yv)') as readonly (readonly [number, string])[]).map(
            (f) => [f[0], f[1]],
          ),
        )
        const body = new Reader(got.subarray(bodyAt, end)).all(fields.get(FIELDS.signature) ?? '')
        for (const m of this.#answers(got.readUInt32LE(8), fields.get(FIELDS.member)!, body)) s.write(m)
        got = got.subarray(end)
      }
    })
  }

  /** Everything that is sent for one call. */
  #answers(serial: number, member: string, body: readonly Value[]): Buffer[] {
    const say = (type: number, fields: readonly Field[], args = new Writer()): Buffer =>
      message(type, ++this.#serial, fields, args.bytes)
    const replyTo: Field = [FIELDS.replyTo, 'u', serial]
    const signature = (text: string): Field => [FIELDS.signature, 'g', text]

    const refused = this.#refusals.findIndex((r) => r[0] === member)
    if (refused >= 0) {
      const [, name, words] = this.#refusals.splice(refused, 1)[0]!
      return [say(ERROR, [replyTo, [FIELDS.error, 's', name], signature('s')], new Writer().add('s', words))]
    }
    if (member === 'Get') {
      const value = PROPERTIES[`${body[0]}.${body[1]}`]!
      return [say(RETURN, [replyTo, signature('v')], new Writer().add('v', 's').add('s', value))]
    }
    const properties = body.find((v) => Array.isArray(v)) as readonly (readonly [string, Value])[]
    const asked = { member, unit: String(body[0]), properties: Object.fromEntries(properties) }
    this.asked.push(asked)
    if (member !== 'StartTransientUnit') return [say(RETURN, [replyTo])]
    if (asked.properties['PIDs']) this.#makeGroup(asked)
    const job = `/org/freedesktop/systemd1/job/${serial}`
    const removed = (path: string, result: string): Buffer =>
      say(
        SIGNAL,
        [[FIELDS.path, 'o', '/'], [FIELDS.member, 's', 'JobRemoved'], signature('uoss')],
        new Writer().add('u', serial).add('s', path).add('s', asked.unit).add('s', result),
      )
    return [
      say(RETURN, [replyTo, signature('o')], new Writer().add('s', job)),
      removed('/org/freedesktop/systemd1/job/999999', 'canceled'), // another one of the machine's
      removed(job, this.result),
    ]
  }

  #makeGroup({ unit, properties }: Asked): void {
    const group = this.groupOf(unit, String(properties['Slice']))
    mkdirSync(group, { recursive: true })
    for (const pid of properties['PIDs'] as readonly number[]) writeFileSync(join(group, 'cgroup.procs'), String(pid))
  }
}
