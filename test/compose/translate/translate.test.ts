import test from 'ava'
import { expandTemplate } from '../../../src/common/rules/swarm-template.js'
import type { Project } from '../../../src/compose/index.js'
import {
  newNetworkErrors,
  oneHostWarnings,
  planStack,
  type Service,
  serviceSpec,
} from '../../../src/compose/stack/index.js'
import { type SwarmFacts, translateProject, withLiteralText } from '../../../src/compose/translate/index.js'
import { projectOf, stackOf } from '../support.js'

const SWARM: SwarmFacts = { nodeAddresses: ['192.0.2.11'], unattachableNetworks: ['p_old'] }
const find = (_: string, key: string) => ({ id: key, name: key })
const translated = (services: string, rest = '', swarm = SWARM): Project =>
  translateProject(projectOf(`services: {${services}}\n${rest}`), swarm).project

test('braces in a variable reach the container as they are', (t) => {
  for (const text of ['{{ .Email }}', '{{{a}}}', '{{{{', 'a {{- b -}} c', '{"a":{"b":1}}', '{{"{{"}}']) {
    const { services } = withLiteralText(translated(`a: {image: a, environment: {V: ${JSON.stringify(text)}}}`))
    t.is(expandTemplate(services.a!.environment!.V!, {}), text)
  }
})

test('only a service that is no server, and is not always restarted, may complete', (t) => {
  const outcome = (keys: string): unknown[] => {
    const p = translated(`a: {image: a, ${keys}}`)
    return [serviceSpec(p, 'a', find).TaskTemplate.RestartPolicy?.Condition, p.services.a!.composeOptions!.MayComplete]
  }
  for (const keys of ['', 'restart: no', 'restart: on-failure']) t.deepEqual(outcome(keys), ['on-failure', true])
  t.deepEqual(outcome('ports: ["80:80"]'), ['on-failure', undefined])
  t.deepEqual(outcome('restart: unless-stopped'), ['any', undefined])
  for (const check of ['test: "true"', 'disable: true', 'test: [NONE]'])
    t.deepEqual(outcome(`healthcheck: {${check}}`), ['on-failure', true])
  const awaited = translated('a: {image: a}, b: {image: a, depends_on: {a: {condition: service_healthy}}}')
  t.falsy(awaited.services.a!.composeOptions!.MayComplete)
})

test('every service of a project has Compose options, also if none is set', (t) => {
  const p = translated('a: {image: a, restart: always, deploy: {replicas: 2}}')
  t.deepEqual(serviceSpec(p, 'a', find).TaskTemplate.ContainerSpec.HostConfig, { Compose: {} })
})

test('mem_reservation is a soft limit, and only deploy.resources reserves memory on a node', (t) => {
  const memory = (keys: string): unknown[] => {
    const p = translated(`a: {image: a, ${keys}}`)
    const { Reservations: reserved } = serviceSpec(p, 'a', find).TaskTemplate.Resources as {
      Reservations?: { MemoryBytes: number }
    }
    return [p.services.a!.composeOptions!.MemoryReservation, reserved?.MemoryBytes]
  }
  t.deepEqual(memory('mem_reservation: 1g'), [2 ** 30, undefined])
  t.deepEqual(memory('deploy: {resources: {reservations: {memory: 1g}}}'), [undefined, 2 ** 30])
})

test('a name that is no DNS label is replaced, and stays an alias', (t) => {
  const long = 'x'.repeat(70)
  const p = translated(`a.b: {image: a}, ${long}: {image: a, depends_on: [a.b]}`)
  const [first, second] = Object.keys(p.services)
  t.is(first, 'a-b')
  t.is(`p_${second}`.length, 63)
  t.deepEqual(Object.keys(p.services[second!]!.depends_on!), ['a-b'])
  t.true(p.services[second!]!.networks!.default!.aliases!.includes(long))
  t.throws(() => translated('a.b: {image: a}, a-b: {image: a}'), { message: /would be named p_a-b: rename one/ })
})

test('a bridge becomes an attachable overlay, unless stack deploy has created the network', (t) => {
  const { networks } = translated('a: {image: a, networks: [a.b, old]}', 'networks: {a.b: {driver: bridge}, old: {}}')
  t.like(networks, { 'a.b': { name: 'p_a-b', driver: 'overlay', attachable: true }, old: { attachable: false } })
})

test('volumes_from shares named, anonymous and image volumes', (t) => {
  const { services } = translated(
    'a: {image: a, volumes: ["data:/v", /anonymous]}, b: {image: b, volumes_from: ["a:ro"], volumes: ["/own:/v"]}',
    'volumes: {data: {}}',
    { ...SWARM, imageVolumes: new Map([['a', ['/image', '/v/']]]) },
  )
  const mounts = (name: string): string[] => services[name]!.volumes!.map((m) => m.source + (m.read_only ? ':ro' : ''))
  t.deepEqual(mounts('a'), ['a-image', 'data', 'a-anonymous'])
  t.deepEqual(mounts('b'), ['a-image:ro', '/own', 'a-anonymous:ro'])
})

test('with replicas, a pre_start hook is a job unless it has per_replica', (t) => {
  const p = translated('a: {image: a, scale: 2, pre_start: [{command: once}, {command: each, per_replica: true}]}')
  t.truthy(serviceSpec(p, 'a-pre-start-0', find).Mode.ReplicatedJob)
  t.deepEqual(p.services['a-pre-start-0']!.command, ['once'])
  t.deepEqual(
    p.services.a!.composeOptions!.PreStart!.map((hook) => hook.Command),
    [['each']],
  )
})

test("a port on a node's address chooses that node, and one on loopback is explained", (t) => {
  const file = 'services: {a: {image: a, ports: ["192.0.2.11:1:1", "127.0.0.1:2:3", "4:4", "[::]:4:4"]}}'
  const { project, lines } = translateProject(projectOf(file), SWARM)
  t.deepEqual(project.services.a!.deploy!.placement!.constraints, ['node.ip==192.0.2.11'])
  t.is(project.services.a!.ports!.length, 3)
  t.regex(lines.at(-1)!, /ssh -L 2:127\.0\.0\.1:2 NODE"$/)
})

test('a service restarts with a dependency that has restart: true', (t) => {
  const version = (image: string): Project =>
    translated(
      `db: {image: ${image}}, a: {image: a, depends_on: {db: {condition: service_started, restart: true}}}, b: {image: b, depends_on: [db]}`,
    )
  const services = ['db', 'a', 'b'].map(
    (ID) =>
      ({ ID, Spec: serviceSpec(version('one'), ID, find), Condition: { State: 'available' } }) as unknown as Service,
  )
  const actions = (p: Project): string[] =>
    planStack(p, { services, networks: [], tasks: [] }, find).services.map((step) => step.do)
  t.deepEqual(actions(version('one')), ['keep', 'keep', 'keep'])
  t.deepEqual(actions(version('two')), ['update', 'update', 'keep'])
})

test('stack deploy warns of what works only on one host', (t) => {
  const warnings = (a: string, b = ''): string =>
    oneHostWarnings(stackOf(`services: {a: {image: a, ${a}}, b: {image: b, ${b}}}`)).join('\n')
  t.regex(warnings('volumes: ["./a.conf:/a:ro"]'), /stack\.yaml:1.*\.\/a\.conf is not sent.*shoal deploy/)
  t.regex(warnings('volumes: ["/srv/a:/a"]', 'volumes: ["/srv/a/b:/a:ro"]'), /a, b do not share \/srv\/a /)
  t.regex(warnings('networks: {default: {ipv4_address: 10.0.0.9}}'), /ipv4_address is ignored.*shoal deploy/)
  const pinned = 'volumes: ["/srv/a:/a"], deploy: {placement: {constraints: [node.hostname == m1]}}'
  for (const keys of [pinned, 'volumes: ["/srv/a:/a:ro"]', 'volumes: ["/var/run/docker.sock:/s"]'])
    t.is(warnings(keys, keys), '')
})

test('stack deploy refuses a bridge and a name with a dot by their lines', (t) => {
  const p = stackOf('services: {a: {image: a, networks: [a, b.c]}}\nnetworks:\n  a: {driver: bridge}\n  b.c: {}')
  t.deepEqual(
    newNetworkErrors(p, []).map((error) => /yaml:(\d).*shoal deploy/.exec(error)?.[1]),
    ['3', '4'],
  )
})

test('a service that sees the others only on its own host keeps the project on its node', (t) => {
  const label = (keys: string, other = 'restart: always') =>
    translated(`a: {image: a, ${keys}}, b: {image: b, ${other}}`).services.a!.deploy?.labels?.[
      'shoal.placement.with-stack'
    ]
  const socket = 'volumes: ["/run/user/1000/docker.sock:/tmp/docker.sock:ro"]'
  for (const keys of [socket, 'volumes: ["/var/run/:/var/run:ro"]', 'volumes: ["/:/rootfs:ro"]', 'pid: host'])
    t.is(label(keys), 'true', keys)
  for (const keys of ['network_mode: host', 'extra_hosts: ["host.docker.internal:host-gateway"]'])
    t.deepEqual(
      [label(keys, 'ports: ["127.0.0.1:5432:5432"]'), label(keys, 'ports: ["5432:5432"]')],
      ['true', undefined],
    )
  t.is(label('volumes: ["/etc/timezone:/etc/timezone:ro", "/sys/fs/cgroup:/sys/fs/cgroup"]'), undefined)
  t.is(label(socket, 'scale: 2'), undefined)
  t.is(label(socket, 'scale: 2, labels: [traefik.enable=true]'), 'true')
  t.is(label(socket, 'scale: 2, environment: [VIRTUAL_HOST=a.example]'), 'true')
  t.is(label(`${socket}, ports: ["8080:80"]`, 'scale: 2'), 'true')
  t.is(label(`${socket}, deploy: {mode: global}`), undefined)
  t.is(label(`${socket}, command: [--providers.swarm]`), undefined)
  t.is(label(`${socket}, command: [--providers.swarm, --providers.docker]`), 'true')
  t.is(label(`${socket}, deploy: {labels: {shoal.placement.with-stack: "false"}}`), 'false')
})
