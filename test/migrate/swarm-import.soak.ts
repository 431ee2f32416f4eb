// npm run soak -- swarm-import [--wordpress IMAGES.tar] [--volume-mb N] [--managers N] [--containerd] [--others CHECKOUT] [ROUND...]
// Imports a swarm of the dockerd on the PATH, and reverts. The rounds are `plain`, which measures the downtime, and `kills`.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { sharedDir } from '../support/shared.js'
import { requireProgram } from '../support/skip.js'
import { until } from '../support/until.js'
import { checkPortainerAgents } from './portainer-agent.js'
import { inNamespaces, install, type LabHost, makePackage, REGISTRY, startHosts } from './swarm-lab.js'
import { PORTS, SECRET, writeStacks } from './swarm-stacks.js'

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    wordpress: { type: 'string' },
    'volume-mb': { type: 'string', default: '1024' },
    managers: { type: 'string', default: '1' },
    /** The docker command that deploys the stacks. That of version 20.10 knows no jobs in stack files. */
    docker: { type: 'string', default: process.env.DOCKER ?? 'docker' },
    containerd: { type: 'boolean' },
    /** The release that h2 and h3 have. */
    others: { type: 'string' },
    inside: { type: 'string' },
  },
})
const SERVICES_TIMEOUT_MS = flags.wordpress ? 180_000 : 60_000
const WAIT = `--wait-timeout ${SERVICES_TIMEOUT_MS / 1000}`

const begunMs = performance.now()
const say = (text: string): void => console.log(`[${((performance.now() - begunMs) / 1000).toFixed(0)}s] ${text}`)

/** Adds a row every 100 ms, and remembers which were acknowledged. */
class Writer {
  acknowledged: number[] = []
  failures = 0
  longestGapMs = 0
  #lastMs = performance.now()

  constructor(readonly url: string) {
    void this.#run()
  }

  async get(path: string): Promise<string> {
    return (await fetch(`${this.url}/cgi-bin/${path}`, { signal: AbortSignal.timeout(10_000) })).text()
  }

  async #run(): Promise<void> {
    for (let n = 1; ; n++) {
      if ((await this.get(`add?${n}`).catch(() => '')).trim() === String(n)) {
        this.acknowledged.push(n)
        this.longestGapMs = Math.max(this.longestGapMs, performance.now() - this.#lastMs)
        this.#lastMs = performance.now()
      } else this.failures++
      await setTimeout(100)
    }
  }

  /** Waits for further writes, and checks that no acknowledged row is missing. */
  async check(): Promise<string> {
    const count = this.acknowledged.length + 10
    await until(`${this.url} takes writes`, () => this.acknowledged.length >= count)
    const expected = [...this.acknowledged]
    const rows = new Set((await this.get('list')).split('\n').map(Number))
    const missing = expected.filter((n) => !rows.has(n))
    assert.deepEqual(missing, [], `rows are missing at ${this.url}`)
    const result = `${expected.length} rows, longest gap ${(this.longestGapMs / 1000).toFixed(1)}s`
    this.reset()
    return result
  }

  reset(): void {
    this.failures = 0
    this.longestGapMs = 0
  }
}

interface Lab {
  readonly work: string
  readonly hosts: readonly [LabHost, LabHost, LabHost]
  /** The arguments of `stack deploy` for each stack. */
  readonly stacks: readonly string[]
  readonly writers: readonly Writer[]
  readonly package: string
}

async function deployToDocker(work: string, hosts: Lab['hosts']): Promise<Lab> {
  const [h1, h2, h3] = hosts
  say(`dockerd ${await h1.ok('docker version --format {{.Server.Version}}')}`)
  await h1.ok(`docker swarm init --advertise-addr ${h1.address}`)
  const token = await h1.ok(`docker swarm join-token -q ${flags.managers === '3' ? 'manager' : 'worker'}`)
  for (const host of [h2, h3]) await host.ok(`docker swarm join --token ${token} ${h1.address}:2377`)
  await h1.ok(`cd "$(mktemp -d -p /run)"; mkdir bin www; cp /bin/busybox bin; bin/busybox --install bin; echo up >www/index.html
    tar -c . | docker import - ${REGISTRY}/busybox:1; docker push -q ${REGISTRY}/busybox:1
    docker node update --label-add zone=b h2; docker network create -d overlay --attachable shared`)
  writeStacks(`${work}/stacks`)
  const stacks = [`-c ${work}/stacks/app.yaml app`]
  if (flags.wordpress) {
    await Promise.all(hosts.map((host) => host.ok(`docker load -q -i ${resolve(flags.wordpress!)}`)))
    const original =
      sharedDir('real/wordpress/stack.yaml') ?? assert.fail('the WordPress stack is missing: set SHOAL_SHARED')
    stacks.push(`-c ${original} -c ${work}/stacks/wordpress.yaml co`)
  }
  const docker = flags.docker.includes('/') ? flags.docker : requireProgram(flags.docker)
  for (const stack of stacks) await h1.ok(`REGISTRY=local.invalid ${docker} stack deploy ${stack}`)
  const id = await h1.ok('docker node inspect --format {{.ID}} h3')
  await h1.ok(
    `docker service create -d --name alone --init --network host --constraint node.id==${id} ${REGISTRY}/busybox:1 sleep 1d`,
  )
  await until(
    "Docker's services run",
    async () => {
      await setTimeout(1000)
      const counts = await h1.ok('docker service ls --format {{.Replicas}}')
      return counts.split('\n').every((line) => /^([1-9])\/\1$|1\/1 completed/.test(line))
    },
    SERVICES_TIMEOUT_MS,
  )
  const hostOf = async (service: string): Promise<LabHost> => {
    const name = await h1.ok(`docker service ps -f desired-state=running --format {{.Node}} ${service}`)
    return hosts.find((host) => host.name === name)!
  }
  const ledger = await hostOf('app_ledger')
  await ledger.ok(`head -c ${flags['volume-mb']}M /dev/urandom >/var/lib/docker/volumes/app_data/_data/large`)
  for (const host of hosts) await host.ok('hostname >/var/lib/docker/volumes/app_own/_data/index.html')
  const writers = [new Writer(`http://${ledger.address}:${PORTS.ledger}`)]
  if (flags.wordpress) writers.push(new Writer(`http://${(await hostOf('co_ledger')).address}:${PORTS.wordpress}`))
  await install([h1])
  if (flags.others) await install([h2, h3], flags.others)
  return { work, hosts, stacks, writers, package: makePackage(work) }
}

/** What has to be the same in either engine. */
async function checkServices(lab: Lab, when: string): Promise<void> {
  for (const writer of lab.writers) say(`${when}: ${writer.url}: ${await writer.check()}`)
  assert.equal(await lab.writers[0]!.get('secret'), SECRET)
  if (lab.writers[1]) assert.match(await lab.writers[1].get('site'), /WordPress/)
  for (const { name, address } of lab.hosts)
    assert.equal(await (await fetch(`http://${address}:${PORTS.global}/`)).text(), `${name}\n`)
  assert.equal(readFileSync(`${lab.work}/stacks/job-runs`, 'utf8'), 'ran\n')
}

async function checkSwitched(lab: Lab): Promise<void> {
  const [h1] = lab.hosts
  await checkServices(lab, 'in Shoal')
  await checkPortainerAgents(lab.hosts, 'app_portainer', { name: 'app_own', file: 'index.html' })
  writeStacks(`${lab.work}/stacks`, 'shoal')
  for (const stack of lab.stacks) {
    const plan = await h1.ok(`REGISTRY=local.invalid shoal stack deploy --dry-run ${stack} 2>/dev/null`)
    for (const line of plan.split('\n')) assert.match(line, / {2}Keep$/, plan)
  }
  await h1.ok(`shoal stack deploy --wait-timeout 60 ${lab.stacks[0]}`)
  assert.equal(
    await h1.ok('shoal service ps -f desired-state=running --format {{.Node}} app_placed alone | sort'),
    'h2\nh3',
  )
  for (const host of lab.hosts) {
    assert.equal(await host.ok('docker info --format {{.DockerRootDir}}'), '/var/lib/shoal')
    assert.match((await host.run('systemctl start docker.service')).output, /masked/)
    const paths = '/var/lib/shoal-migrate /var/lib/shoal/swarm /var/lib/*.log /etc/shoal'
    assert.equal((await host.run(`grep -rls '${SECRET}' ${paths}`)).output, '')
  }
}

const DOCKER_SPECS =
  'docker service inspect --format "{{.Spec.Name}} {{json .Spec.TaskTemplate.Placement}}" $(docker service ls -q)'

async function plainRound(lab: Lab): Promise<void> {
  const [h1] = lab.hosts
  const migrate = async (words: string): Promise<void> =>
    say(`${words}\n${await h1.ok(`shoal migrate swarm ${words}`)}`)
  const specs = await h1.ok(DOCKER_SPECS)
  await checkServices(lab, 'in Docker')
  await migrate('plan')
  await migrate(`prepare --package ${lab.package}`)
  for (const writer of lab.writers) assert.equal(writer.failures, 0, 'a request failed during prepare')
  await checkServices(lab, 'after prepare')
  if (flags.others && flags.managers === '3') {
    await h1.ok('systemctl stop shoald.service')
    const hasOtherLeader = async (host: LabHost) => /h[23] .*Leader/.test((await host.run('shoal node ls')).output)
    await until('the other release has the leader', () => hasOtherLeader(lab.hosts[1]))
    await h1.ok('systemctl start shoald.service')
    await until('h1 follows it', () => hasOtherLeader(h1))
  }
  await migrate(`switch ${WAIT}`)
  await checkSwitched(lab)
  await migrate(`revert --copy-volumes ${WAIT}`)
  await checkServices(lab, 'in Docker again')
  assert.equal(await h1.ok(DOCKER_SPECS), specs)
}

async function killsRound(lab: Lab): Promise<void> {
  const [h1, , h3] = lab.hosts
  await h1.ok('docker swarm update --autolock')
  const input = await h1.ok('docker swarm unlock-key -q')
  const refused = async (words: string, key: string, message: RegExp): Promise<void> => {
    const { status, output } = await h1.run(`shoal migrate swarm ${words}`, { input: key })
    assert.match(output, message)
    assert.equal(status, 1)
  }
  /** Kills the command at each line that it has not been killed at, and repeats it. */
  const withKills = async (words: string): Promise<void> => {
    const steps = new Set<string>()
    for (;;) {
      let killedAt = ''
      const killAt = (line: string): boolean => {
        const step = line.replace(/^(creating \w+|h\d: \w+|Shoal's \w+) .*/, '$1')
        if (killedAt !== '' || steps.has(step) || /^(Shoal runs|Docker runs|Shoal is ready|The )/.test(line))
          return false
        steps.add(step)
        killedAt = step
        return true
      }
      const { status, output } = await h1.run(`exec shoal migrate swarm ${words}`, { input, killAt })
      assert.ok(!output.includes(SECRET))
      if (killedAt === '') return assert.equal(status, 0, output)
      say(`${words.split(' ')[0]}: killed at "${killedAt}"`)
    }
  }

  await withKills(`prepare --package ${lab.package}`)
  for (const writer of lab.writers) writer.reset()
  const wrongKey = `SWMKEY-1-${'A'.repeat(43)}`
  await refused('plan', wrongKey, /unlock key is wrong/)
  await refused('switch', wrongKey, /unlock key is wrong.*\nNothing was stopped/)
  await h1.ok(`docker service create -d --name cloud --replicas 0 --log-driver splunk ${REGISTRY}/busybox:1 true`)
  await refused('switch', input, /service cloud: .*splunk.*\nNothing was stopped/)
  await h1.ok('docker service rm cloud')
  for (const writer of lab.writers) assert.equal(writer.failures, 0, 'a request failed during a refused switch')

  await withKills(`switch ${WAIT}`)
  await checkSwitched(lab)
  if (flags.managers === '1') {
    await h3.reboot()
    await until('h3 runs its tasks again', async () => (await h3.run('shoal ps | grep app_agent')).status === 0)
    assert.equal(await h3.ok('systemctl show --property ActiveState --value docker.service'), 'inactive')
    await checkServices(lab, 'after a reboot of h3')
  }
  await refused('revert', input, /--copy-volumes/)
  await refused('revert --copy-volumes', wrongKey, /unlock key is wrong/)
  await withKills(`revert --copy-volumes ${WAIT}`)
  await checkServices(lab, 'in Docker again')
}

const ROUNDS: Readonly<Record<string, (lab: Lab) => Promise<void>>> = { plain: plainRound, kills: killsRound }

async function runRounds(work: string): Promise<void> {
  const hosts = await startHosts(work, flags)
  try {
    const lab = await deployToDocker(work, hosts)
    for (const name of positionals.length > 0 ? positionals : Object.keys(ROUNDS)) {
      await ROUNDS[name]!(lab)
      say(`round ${name} passed`)
    }
  } catch (caught) {
    const script = `for c in docker shoal; do timeout 10 $c service ls; timeout 10 $c service ps --no-trunc $(timeout 10 $c service ls -q); done
      tail -n 15 /var/lib/*.log`
    console.log((await hosts[0].run(`set +e; ${script}`)).output)
    throw caught
  }
}

await inNamespaces(flags.inside, runRounds)
