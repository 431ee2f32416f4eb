// Seeded sequences of shell commands. The functions that they call are in functions.sh.
import { intBetween, type Rng, seededRng } from '../../src/common/index.js'
import { Choices } from './choices.js'

/** One command. It stays valid without any of its options. */
export interface Step {
  readonly command: string
  readonly options: readonly string[]
  readonly operands: string
}

export const step = (command: string, operands = '', options: readonly string[] = []): Step => ({
  command,
  options,
  operands,
})

export const lineOf = (s: Step): string => [s.command, ...s.options, s.operands].join(' ').trim()

const MOUNT_POINTS = ['/data', '/site', '/site/uploads', '/app/current', '/new/deep', '/home/app/']
const DIRECTORIES = ['/data', '/site', '/site/uploads', '/app', '/app/current', '/app/storage', '/app/up', '/tmp']
const FILES = [
  '/data/db',
  '/site/index',
  '/app/conf',
  '/app/lib',
  '/app/current/env',
  '/app/dangling',
  '/new',
  '/data/link',
]
const NETWORKS = ['four', 'dual', 'bridge']
const USERS = ['nobody', 'nobody', 'app', 'app', '1200', '1200', 'app:staff', '77:88']
const LIMITS = ['--pids-limit 200', '--cpus 1.5', '-m 64m --memory-swap 128m', '--restart unless-stopped']
const PORTS = [
  '-p 80',
  '-p 8080:80',
  '-p 127.0.0.1::80 -p 127.0.0.2::80',
  '-p 127.0.0.1:8080:80',
  '-p 5353:53/udp',
  '-P --expose 80',
]
const SYSCTLS = [
  'net.core.somaxconn=99',
  'net.ipv6.conf.all.disable_ipv6=1',
  'net.ipv4.conf.eth0.arp_ignore=2',
  'net.ipv4.conf.default.arp_ignore=1',
  'net.ipv4.ip_unprivileged_port_start=70',
  'kernel.msgmax=9000',
]
const OTHER_OPTIONS = [
  '--read-only',
  '-w /new/work',
  '-w /data/work',
  '--group-add staff',
  '--cap-drop CHOWN',
  '--add-host extra:10.201.0.9',
]
const SERVICE_KEYS = [
  ['volumes: [store:/data]', 'volumes: [/data, ./host/dir:/site/uploads]', 'volumes: [store:/site:ro, /data]'],
  ['user: app', 'read_only: true', 'ports: [8080:80]', 'networks: [own]', 'sysctls: [net.core.somaxconn=99]'],
]

class Generator extends Choices {
  /** The containers that probably exist. Commands that fail are compared too. */
  readonly #names = new Set<string>()

  /** Networks take most of dockerd's time, so sequences that are mainly about files have none. */
  readonly #hasNetworks: boolean

  constructor(rng: Rng) {
    super(rng)
    this.#hasNetworks = this.chance(0.35)
  }

  sequence(): Step[] {
    const steps =
      this.#hasNetworks && this.chance(0.15)
        ? [this.#composeUp(), this.#write('web'), this.#composeUp()]
        : this.#container('one', 'base')
    for (let n = intBetween(this.rng, 3, 6); n > 0; n--) steps.push(...this.#action(this.pick([...this.#names])))
    const name = this.pick([...this.#names])
    if (steps.some((s) => s.command === 'docker pause')) steps.push(step('docker unpause', name))
    steps.push(step('docker start', name), step('inside', name))
    if (steps.some((s) => s.options.some((option) => /^-p |^-P |ports:/.test(option)))) steps.push(step('ports', name))
    if (steps.some((s) => s.command === 'compose_up')) steps.push(step('compose_down', '', this.maybe(0.5, ['-v'])))
    else if (this.chance(0.4)) steps.push(...this.#removal(name))
    return [...steps, step('remaining')]
  }

  #mount(at: string): string {
    const volume = this.pick(['v1', 'v2'])
    const mode = this.chance(0.2) ? ':ro' : ''
    return this.pick([
      `-v ${at}`,
      `-v ${volume}:${at}${mode}`,
      `-v ${volume}:${at}${mode}`,
      `-v "$PWD"/host/dir:${at}${mode}`,
      `-v "$PWD"/host/absent:${at}`,
      `--mount type=bind,src="$PWD"/host/dir/sub,dst=${at}`,
      `--mount src=${volume},dst=${at},volume-nocopy`,
      this.pick([
        `--tmpfs ${at}`,
        `--mount type=tmpfs,dst=${at}`,
        at === '/site' ? `--mount src=${volume},dst=${at},volume-subpath=uploads` : `--mount dst=${at}`,
      ]),
    ])
  }

  #container(name: string, image: string): Step[] {
    const mounts = MOUNT_POINTS.filter(() => this.chance(0.3)).map((at) => this.#mount(at))
    // dockerd fills a volume from any one of its mount points, so each is mounted once.
    const volumeOf = (mount: string): string => /\bv\d/.exec(mount)?.[0] ?? mount
    const options = [
      ...new Map(mounts.map((mount) => [volumeOf(mount), mount])).values(),
      ...this.maybe(0.3, ['-v "$PWD"/host/file:/app/conf', '-v "$PWD"/host/file:/data/db:ro']),
      ...this.maybe(0.35, USERS).map((user) => `-u ${user}`),
      ...this.maybe(0.3, OTHER_OPTIONS),
      ...this.maybe(0.15, LIMITS),
      ...this.maybe(this.#hasNetworks ? 0.5 : 0.05, SYSCTLS).map((sysctl) => `--sysctl ${sysctl}`),
      ...this.maybe(name === 'one' ? 0 : 0.4, ['--volumes-from one', '--volumes-from one:ro']),
      ...this.#networkOptions(name),
    ]
    this.#names.add(name)
    const operands = `--name ${name} --pull never ${image}`
    if (this.chance(0.4)) return [step('docker create', operands, options)]
    const state = this.maybe(0.5, ['docker stop', 'docker stop', 'docker pause']).map((command) => step(command, name))
    return [step('docker run -d', operands, options), this.#write(name), ...state]
  }

  #networkOptions(name: string): string[] {
    if (!this.#hasNetworks) return ['--network none']
    if (name !== 'one' && this.chance(0.3)) return [this.pick(['--network container:one', '--link one:alias'])]
    return [`--network ${this.pick(NETWORKS)}`, ...this.maybe(0.5, PORTS)]
  }

  #write(name: string): Step {
    const command = (): string => {
      const [dir, file] = [this.pick(DIRECTORIES), this.pick(FILES)]
      return this.pick([
        `echo written >${dir}/written`,
        `echo more >>${file}`,
        `rm ${file}`,
        `rm -r ${dir}; mkdir ${dir}`,
        `ln -s ${file} ${dir}/link`,
        `ln ${file} ${dir}/hard`,
        `chown 5:6 ${dir}; chmod 2775 ${dir}`,
        `mv ${dir} /new`,
      ])
    }
    return step(
      'docker exec',
      `${name} sh -c 'id; pwd; ${command()}; ${command()}'`,
      this.maybe(0.5, ['-u 0', '-u 0', '-u app']),
    )
  }

  #copyIn(name: string): Step {
    const [from, to] = this.pick([
      ['in/data', '/'],
      ['in/site', '/'],
      ['in/app', '/'],
      ['in/site/.', this.pick(DIRECTORIES)],
      [this.pick(['in/file', 'in/link']), this.pick(FILES)],
      [this.pick(['in/file', 'in/data', 'in/link']), this.#path()],
    ])
    return step('docker cp', `${from} ${name}:${to}`, this.maybe(0.4, ['-a', '-a', '-L']))
  }

  #path(): string {
    return this.pick([...DIRECTORIES, ...FILES, '/site']) + this.pick(['', '', '', '', '', '', '/', '/.'])
  }

  #composeUp(): Step {
    this.#names.add('web')
    return step(
      'compose_up',
      '',
      SERVICE_KEYS.flatMap((keys) => this.maybe(0.8, keys)).map((key) => `'${key}'`),
    )
  }

  #removal(name: string): Step[] {
    const prune = this.pick(['container prune', 'volume prune', 'volume prune -a', 'system prune --volumes'])
    return [
      this.pick([step('docker stop', name), step('docker rm', name, this.maybe(0.8, ['-f', '-fv']))]),
      step(`docker ${prune}`, "-f --filter 'label!=keep' >&2"),
    ]
  }

  #action(name: string): Step[] {
    const other = name === 'two' ? 'one' : 'two'
    const network = this.pick(NETWORKS)
    const alias = this.maybe(0.3, ['--alias alias'])
    const rename = (): Step[] => {
      if (!this.#names.has(other)) this.#names.add(other).delete(name)
      return [step('docker rename', `${name} ${other}`)]
    }
    const ownNetwork = (): Step[] => [
      step(
        'docker network create',
        `--subnet 10.203.0.0/${this.pick([24, 30, 31])} own`,
        this.maybe(0.3, ['--internal']),
      ),
      step('docker network connect', `own ${name}`),
      step('docker network prune', "-f --filter 'label!=keep'"),
    ]
    const reach = (): Step[] => [
      step('docker start', name),
      step('docker network connect', `${network} ${name}`, alias),
      step('docker run -d', `--name ${other} --pull never base`, [
        `--network ${network}`,
        ...this.maybe(0.6, [`--link ${name}:alias`]),
      ]),
      step('reach', `${other} ${this.pick([name, 'alias'])}`),
    ]
    const [files, networks] = this.#hasNetworks ? [4, 1] : [12, 0]
    const weighted: readonly (readonly [number, () => Step[]])[] = [
      [files, () => [this.#copyIn(name)]],
      [
        files,
        () => [
          step('copy_out', `${name}:${this.#path()} ${this.pick(['out', 'out/new'])}`, this.maybe(0.6, ['-a', '-L'])),
        ],
      ],
      [2, () => [this.#write(name)]],
      [4, () => [step('changes', name)]],
      [2, () => [step('exported', name)]],
      [3, () => [step(`docker ${this.pick(['start', 'stop', 'restart', 'pause', 'unpause'])}`, name)]],
      [2, () => [step('docker update', `${this.pick(LIMITS)} ${name}`)]],
      [2, rename],
      [4 * networks, () => [step('docker network connect', `${network} ${name}`, alias)]],
      [4 * networks, () => [step('docker network disconnect', `${network} ${name}`)]],
      [networks, ownNetwork],
      [2 * networks, reach],
      [2, () => this.#container(other, 'base')],
      [
        1,
        () => [
          step('docker commit', `${name} committed`),
          ...this.#container(other, 'committed'),
          step('exported', other),
        ],
      ],
    ]
    return this.pick(weighted.flatMap(([weight, make]) => Array<typeof make>(weight).fill(make)))()
  }
}

/** The sequence of a seed. */
export const generate = (seed: number): Step[] => new Generator(seededRng(seed)).sequence()
