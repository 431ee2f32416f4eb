// One object of every kind that a cluster stores. A release that adds a kind adds it here.
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { nodes, ok, running, tasks, until } from '../integration/support.js'
import { type Cluster, REGISTRY_LOGIN, WAIT_S } from './cluster.js'
import { commandEntries } from './declared.js'
import type { Entry } from './interface-list.js'

export interface ObjectKind {
  readonly name: string
  /** Releases without this command or flag do not have the kind. */
  readonly requires?: Entry
  /** Objects are created in the order of the list, and may use those before them. */
  create(c: Cluster): Promise<void>
  /** Checks that the object still works as it was created. Changes nothing that `verify` of another kind checks. */
  verify?(c: Cluster): Promise<void>
  /** Changes the object, and checks the effect. */
  change(c: Cluster): Promise<void>
}

const SERVICE = 'service create -d --stop-grace-period 0s --update-monitor 0s --restart-delay 100ms'
const YEARLY = '0 0 1 7 *'
const DOMAIN = 'shop.internal'

/** Waits until the output matches. */
export async function eventually(what: string, expected: RegExp | string, read: () => Promise<string>): Promise<void> {
  await until(what, WAIT_S, async () => {
    const output = (await read()).trim()
    if (typeof expected === 'string') assert.equal(output, expected)
    else assert.match(output, expected)
    return true
  })
}

const prints = (c: Cluster, command: string, expected: RegExp | string): Promise<void> =>
  eventually(`shoal ${command}`, expected, () => c.shoal(command))

/** Waits until a script has this output in each task of a service. */
export const inTasks = (c: Cluster, service: string, script: string, expected: RegExp | string): Promise<void> =>
  eventually(`${service}: ${script}`, expected, async () => {
    const all = await nodes(c.manager)
    const outputs = new Set<string>()
    for (const { NodeID, Status } of (await tasks(c.manager, service)).filter((t) => t.DesiredState === 'running')) {
      const host = c.lab.host(all.find((node) => node.ID === NodeID)!.Description.Hostname)
      outputs.add(await ok(host, 'exec', Status.ContainerStatus!.ContainerID, 'sh', '-c', script))
    }
    return [...outputs].join('\n')
  })

async function allHostsServe(c: Cluster, port: number): Promise<void> {
  for (const { address } of c.hosts)
    await eventually(`port ${port} of ${address}`, /<title>/, () => c.curl(`http://${address}:${port}/`))
}

/** Each gateway serves the domain, with a certificate of the CA that the cluster had at first. */
async function gatewaysServe(c: Cluster, domain: string): Promise<void> {
  for (const { address } of c.hosts.filter((host) => host.role === 'manager'))
    await eventually(`${domain} on ${address}`, /<title>/, () =>
      c.curl('--cacert', c.file('root.pem'), '--resolve', `${domain}:443:${address}`, `https://${domain}/`),
    )
}

async function deployStack(c: Cluster, release: number): Promise<void> {
  const app = {
    image: c.image,
    environment: { RELEASE: release },
    volumes: ['uploads:/uploads'],
    stop_grace_period: '0s',
    deploy: { update_config: { monitor: '0s' }, rollback_config: { monitor: '0s' } },
  }
  writeFileSync(c.file('stack.yaml'), JSON.stringify({ services: { app }, volumes: { uploads: {} } }))
  await c.shoal(`stack deploy --detach -c ${c.file('stack.yaml')} shop`)
  await inTasks(c, 'shop_app', 'echo $RELEASE', String(release))
}

async function composeUp(c: Cluster, release: number): Promise<void> {
  const tool = { image: c.image, environment: { RELEASE: release }, stop_grace_period: '0s' }
  writeFileSync(c.file('compose.yaml'), JSON.stringify({ name: 'tools', services: { tool } }))
  await c.shoal(`compose -f ${c.file('compose.yaml')} up -d`)
  await prints(c, 'exec tools-tool-1 env', new RegExp(`^RELEASE=${release}$`, 'm'))
}

async function runJob(c: Cluster): Promise<void> {
  const completed = async (): Promise<string[]> =>
    (await tasks(c.manager, 'report')).filter((task) => task.Status.State === 'complete').map((task) => task.ID)
  const before = await completed()
  await c.shoal('service restart -d report')
  await until('the job completes', WAIT_S, async () => (await completed()).some((id) => !before.includes(id)))
}

async function testAlert(c: Cluster, path: string): Promise<void> {
  c.notifications = ''
  await c.shoal('alert test ops')
  await eventually('the webhook is called', new RegExp(`^${path} `, 'm'), async () => c.notifications)
}

function secretOrConfig(kind: 'secret' | 'config', name: string, path: string): ObjectKind {
  const service = `uses-${kind}`
  return {
    name: `${kind}s`,
    async create(c) {
      await c.shoal(`${kind} create --label team=web ${name} -`, 'first')
      await c.shoal(`${SERVICE} --name ${service} --${kind} source=${name},target=${path} ${c.image}`)
      await running(c.manager, service, 1, WAIT_S)
    },
    verify: (c) => inTasks(c, service, `cat ${path}`, 'first'),
    async change(c) {
      await c.shoal(`${kind} update -d ${name} -`, 'second')
      await inTasks(c, service, `cat ${path}`, 'second')
      // The new task gets the value that the earlier release stored.
      await c.shoal(`${kind} rollback -d ${name}`)
      await inTasks(c, service, `cat ${path}`, 'first')
    },
  }
}

export const OBJECT_KINDS: readonly ObjectKind[] = [
  {
    name: 'containers, local networks and local volumes',
    async create(c) {
      await c.shoal('network create --label team=web local')
      await c.shoal('volume create --label team=web files')
      const flags = '--network local -v files:/files -p 8081:80 --restart always --health-cmd true --health-interval 2s'
      await c.shoal(`run -d --name plain ${flags} ${c.image}`)
      await c.shoal(['exec', 'plain', 'sh', '-c', 'echo kept | tee /files/file >/tmp/file'])
      await prints(c, 'inspect -f {{.State.Health.Status}} plain', 'healthy')
    },
    async verify(c) {
      await prints(c, 'exec plain cat /files/file /tmp/file', 'kept\nkept')
      await eventually('the published port', /<title>/, () => c.curl(`http://${c.manager.address}:8081/`))
    },
    async change(c) {
      await c.shoal('update --restart on-failure plain')
      await c.shoal('network connect bridge plain')
      await c.shoal('restart -t 0 plain')
      await prints(c, 'inspect -f {{.HostConfig.RestartPolicy.Name}} plain', 'on-failure')
      await this.verify!(c)
    },
  },
  {
    name: 'Compose projects',
    requires: 'commands shoal compose: up',
    create: (c) => composeUp(c, 1),
    verify: (c) => composeUp(c, 1),
    change: (c) => composeUp(c, 2),
  },
  {
    name: 'nodes and the settings of the swarm',
    async create(c) {
      await c.shoal(`node update --label-add zone=a ${c.manager.name}`)
      await c.shoal('swarm update --task-history-limit 7')
    },
    async change(c) {
      await c.shoal(`node update --label-add rack=1 ${c.manager.name}`)
      await prints(c, `node inspect -f {{.Spec.Labels}} ${c.manager.name}`, 'map[rack:1 zone:a]')
      await c.shoal('swarm update --task-history-limit 8')
      await prints(c, 'info -f {{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}', '8')
      const token = await c.shoal('swarm join-token -q worker')
      assert.notEqual(await c.shoal('swarm join-token -q --rotate worker'), token)
    },
  },
  {
    name: 'services and overlay networks',
    async create(c) {
      await c.shoal('network create -d overlay --attachable front')
      const flags = '--network front -p 8080:80 -e RELEASE=1 --limit-memory 64M --constraint node.platform.os==linux'
      await c.shoal(`${SERVICE} --name web --replicas 2 ${flags} ${c.image}`)
      await running(c.manager, 'web', 2, WAIT_S)
      await c.shoal('service update -d --label-add tier=front web')
    },
    verify: (c) => allHostsServe(c, 8080),
    async change(c) {
      await c.shoal('service update -d --env-add RELEASE=2 --replicas 3 --publish-add 8082:80 web')
      await inTasks(c, 'web', 'echo $RELEASE', '2')
      await running(c.manager, 'web', 3, WAIT_S)
      await allHostsServe(c, 8082)
      await prints(c, `run --rm --network front ${c.image} timeout 10 wget -qO- http://web/`, /<title>/)
    },
  },
  {
    name: 'encrypted networks and global services',
    requires: 'commands shoal network: doctor',
    async create(c) {
      await c.shoal('network create -d overlay --opt encrypted private')
      await c.shoal(`${SERVICE} --name agent --mode global --network private ${c.image}`)
      await running(c.manager, 'agent', c.hosts.length, WAIT_S)
    },
    async verify(c) {
      const agents = await c.get<{ NetworksAttachments: { Addresses: string[] }[] }[]>(
        '/tasks?filters={"service":["agent"],"desired-state":["running"]}',
      )
      const urls = agents.map((task) => `http://${task.NetworksAttachments[0]!.Addresses[0]!.split('/')[0]}/`)
      await inTasks(c, 'agent', `timeout 10 wget -qO- ${urls.join(' ')} | grep -c '<title>'`, String(c.hosts.length))
    },
    async change(c) {
      await c.shoal('service update -d --env-add RELEASE=2 --update-parallelism 0 agent')
      await inTasks(c, 'agent', 'echo $RELEASE', '2')
      await this.verify!(c)
    },
  },
  secretOrConfig('secret', 'password', '/run/secrets/password'),
  secretOrConfig('config', 'settings', '/etc/settings'),
  {
    name: 'jobs',
    requires: 'commands shoal service: runs',
    async create(c) {
      await c.shoal([
        ...'service create -d --name report --mode replicated-job --schedule'.split(' '),
        YEARLY,
        c.image,
        'true',
      ])
      await runJob(c)
    },
    async change(c) {
      await c.shoal('service update -d --schedule-zone Europe/Berlin report')
      await prints(c, 'service inspect -f {{.Spec.Schedule.TimeZone}} report', 'Europe/Berlin')
      await runJob(c)
    },
  },
  {
    name: 'registry logins',
    requires: 'commands shoal swarm: login',
    async create(c) {
      await c.shoal(`swarm login -u ${REGISTRY_LOGIN.username} --password-stdin ${c.servers}`, REGISTRY_LOGIN.password)
    },
    async change(c) {
      // No node has this image, so it takes the stored password.
      const image = `${c.lab.plan.registry}/private:1`
      await c.shoal(['commit', '--pause=false', '--change', 'ENV PRIVATE=yes', 'plain', image])
      await c.shoal(`push ${image}`)
      await c.shoal(`rmi ${image}`)
      await c.shoal(`${SERVICE} --name private ${c.servers}/private:1`)
      await inTasks(c, 'private', 'echo $PRIVATE', 'yes')
      await c.shoal(`swarm logout ${c.servers}`)
      assert.deepEqual(await c.get('/shoal/registries'), [])
    },
  },
  {
    name: 'autoscaling',
    requires: 'flags shoal service create: --autoscale',
    async create(c) {
      await c.shoal(`${SERVICE} --name catalog --reserve-cpu 0.1 --autoscale min=1,max=3,cpu=90 ${c.image}`)
      await running(c.manager, 'catalog', 1, WAIT_S)
    },
    async change(c) {
      await c.shoal('service update -d --autoscale min=2,max=3,cpu=90 catalog')
      await running(c.manager, 'catalog', 2, WAIT_S)
    },
  },
  {
    name: 'stacks and their history',
    requires: 'commands shoal stack: history',
    async create(c) {
      await deployStack(c, 1)
      await deployStack(c, 2)
    },
    verify: (c) => deployStack(c, 2),
    async change(c) {
      await deployStack(c, 3)
      await c.shoal('stack rollback --detach shop 1')
      await inTasks(c, 'shop_app', 'echo $RELEASE', '1')
    },
  },
  {
    name: 'volumes with homes',
    requires: 'commands shoal volume: move',
    async create(c) {
      await c.shoal('swarm update --volume-homes')
      const mount = `src=data,dst=/data,volume-label=shoal.backup=${YEARLY},volume-label=shoal.backup.keep=last=3`
      await c.shoal([...`${SERVICE} --name db --mount`.split(' '), mount, c.image])
      await inTasks(c, 'db', 'echo saved >/data/file; cat /data/file', 'saved')
      await until('the volume has a home', WAIT_S, () => homeOf(c))
    },
    verify: (c) => inTasks(c, 'db', 'cat /data/file', 'saved'),
    async change(c) {
      const home = await homeOf(c)
      const target = c.hosts.findLast((host) => host.name !== home)!
      await c.shoal(`volume move -q data ${target.name}`)
      assert.equal(await homeOf(c), target.name)
      await this.verify!(c)
    },
  },
  {
    name: 'backups',
    requires: 'commands shoal backup: run',
    async create(c) {
      await c.shoal(`backup target add main ${c.file('backups')}`)
      await c.shoal('backup run')
    },
    async change(c) {
      const snapshot = await c.shoal('backup ls -q data')
      await inTasks(c, 'db', 'echo edited >/data/file; cat /data/file', 'edited')
      await c.shoal('backup run data')
      await prints(c, 'backup ls -q data', /^\w+\n\w+$/)
      await c.shoal(`volume restore --force --snapshot ${snapshot} data`)
      await inTasks(c, 'db', 'cat /data/file', 'saved')
    },
  },
  {
    name: 'domains',
    requires: 'commands shoal gateway: enable',
    async create(c) {
      await c.shoal('gateway enable')
      await c.shoal(`${SERVICE} --name site --domain ${DOMAIN} ${c.image}`)
      writeFileSync(c.file('root.pem'), await until('the internal CA exists', WAIT_S, () => c.shoal('domain ca')))
      await gatewaysServe(c, DOMAIN)
    },
    verify: (c) => gatewaysServe(c, DOMAIN),
    async change(c) {
      await c.shoal(`service update -d --label-add shoal.domain=${DOMAIN},www.${DOMAIN} site`)
      await gatewaysServe(c, `www.${DOMAIN}`)
      assert.equal(await c.shoal('domain ca'), readFileSync(c.file('root.pem'), 'utf8'))
    },
  },
  {
    name: 'alert receivers',
    requires: 'commands shoal alert: add',
    async create(c) {
      await c.shoal(`alert add ops --webhook http://${c.servers}/first`)
    },
    verify: (c) => testAlert(c, '/first'),
    async change(c) {
      await c.shoal('alert rm ops')
      await c.shoal(`alert add ops --format slack --webhook http://${c.servers}/second`)
      await testAlert(c, '/second')
    },
  },
]

async function homeOf(c: Cluster): Promise<string | undefined> {
  return (await c.get<{ Home: { Hostname: string } | null }>('/shoal/volumes/data')).Home?.Hostname
}

/** Creates all kinds of objects that the cluster's release has, and returns those kinds. */
export async function createObjects(c: Cluster): Promise<ObjectKind[]> {
  const commands = new Set(await commandEntries(c.client))
  const kinds = OBJECT_KINDS.filter(({ requires }) => !requires || commands.has(requires))
  for (const kind of kinds) await kind.create(c)
  return kinds
}
