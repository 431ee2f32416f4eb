import test from 'ava'
import { namesOf } from '../../src/migrate/docker/containerd-store.js'
import { parseFacts } from '../../src/migrate/swarm/index.js'
import type { Service, ServiceSpec } from '../../src/migrate/swarm/objects.js'
import {
  assignedPortsOf,
  imageName,
  pinsFor,
  translateNetwork,
  translateService,
  translateSettings,
  withAssignedPorts,
  withPins,
} from '../../src/migrate/swarm/translate.js'

const json = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

const specWith = (ids: readonly string[]): ServiceSpec => ({
  Name: 'web',
  Labels: { 'com.docker.stack.namespace': 'shop' },
  TaskTemplate: {
    ContainerSpec: {
      Image: 'nginx',
      Secrets: [{ SecretID: ids[0]!, SecretName: 'key' }],
      Configs: [{ ConfigID: ids[1]!, ConfigName: 'site' }],
    },
    Placement: { Constraints: [`node.id == ${ids[2]}`, `Node.ID!=${ids[2]}`, 'node.id!=gone', 'node.labels.x==n1'] },
    Networks: [{ Target: ids[3]! }],
  },
  Mode: { Global: {} },
})

test('IDs of secrets, configs, nodes and networks are translated, and nothing else', (t) => {
  const ids = {
    secret: new Map([['s1', 's2']]),
    config: new Map([['c1', 'c2']]),
    node: new Map([['n1', 'n2']]),
    network: new Map([['w1', 'back']]),
  }
  t.deepEqual(json(translateService(specWith(['s1', 'c1', 'n1', 'w1']), ids)), specWith(['s2', 'c2', 'n2', 'back']))
  t.throws(() => translateService(specWith(['s9', 'c1', 'n1', 'w1']), ids), {
    message: 'its secret key is not imported',
  })
})

test("pins are added once, and their removal leaves the service's own constraints", (t) => {
  const spec = specWith(['s', 'c', 'n', 'w'])
  const pins = pinsFor(spec, ['a', 'b'], ['a', 'b', 'c', 'gone'])
  t.deepEqual(pins, ['node.id!=c'])
  t.deepEqual(pinsFor(spec, ['a'], ['a', 'b']), ['node.id==a'])
  const pinned = withPins(withPins(spec, pins, true), pins, true)
  t.is(pinned.TaskTemplate.Placement!.Constraints!.length, 5)
  t.deepEqual(withPins(pinned, pins, false), spec)
})

test('a port that Docker has chosen is written into the spec, and removed again', (t) => {
  const fixed = { TargetPort: 80, PublishedPort: 8080 }
  const Spec = { ...specWith(['s', 'c', 'n', 'w']), EndpointSpec: { Ports: [fixed, { TargetPort: 80 }] } }
  const Ports = [fixed, { TargetPort: 80, PublishedPort: 30004 }]
  const assigned = assignedPortsOf({ Spec, Endpoint: { Ports } } as unknown as Service)
  const written = withAssignedPorts(Spec, assigned, true)
  t.deepEqual(written.EndpointSpec, { Ports })
  t.deepEqual(json(withAssignedPorts(written, assigned, false)), Spec)
})

test('a network keeps its subnet and options, but not its VXLAN ID', (t) => {
  const network = { Name: 'back', Scope: 'swarm', Driver: 'overlay', IPAM: { Config: [{ Subnet: '10.0.1.0/24' }] } }
  const Options = { encrypted: '', 'com.docker.network.driver.overlay.vxlanid_list': '4097' }
  t.deepEqual(json(translateNetwork({ ...network, Id: 'x', Options })), { ...network, Options: { encrypted: '' } })
})

test('images have the names that engines list', (t) => {
  const names = [
    'nginx',
    'docker.io/library/nginx:1',
    'r.example:5000/app',
    'r.example:5000/app:2@sha256:ab',
    'sha256:ab',
  ]
  t.deepEqual(names.map(imageName), [
    'nginx:latest',
    'nginx:1',
    'r.example:5000/app:latest',
    'r.example:5000/app@sha256:ab',
    'sha256:ab',
  ])
})

test("in containerd's store, the image that a task has pulled has its digest, and not the tag", (t) => {
  t.deepEqual(
    namesOf({ names: ['r.example:5000/app:2@sha256:ab', 'docker.io/library/nginx:1'], target: 'sha256:ab' }),
    {
      tags: ['nginx:1'],
      digests: ['r.example:5000/app@sha256:ab', 'nginx@sha256:ab'],
    },
  )
})

test("a host's facts are read past a login banner, with a daemon.json that has a byte order mark", (t) => {
  const file = (text: string): string => Buffer.from(text).toString('base64')
  const facts = parseFacts(
    [
      'Welcome!',
      'docker {"Swarm":{},"Labels":["rack=1"],"LoggingDriver":"journald"}',
      `settings ${file('\ufeff{"insecure-registries":["r.example"],\r\n"bip":"10.9.0.1/24"}')}`,
      `state ${file('{"ListenAddr":"192.0.2.1:2377","DataPathAddr":"198.51.100.1"}')}`,
      'agent 1',
      'version Shoal version 0.2.0',
      'usage data 8 0',
      'image ["sha256:ab",["app:1@sha256:ab"],null,1]',
      'container ["/db.1.t1","t1","sha256:ab",[]]',
      'layer /db.1.t1 4096',
      'free 10 4096',
    ].join('\n'),
  )
  t.like(facts, {
    listenAddress: '192.0.2.1',
    dataPathAddress: '198.51.100.1',
    freeBytes: 40960,
    usage: { data: { bytes: 8192, isEmpty: true } },
    hasAgent: true,
    shoalVersion: '0.2.0',
    images: [{ names: ['sha256:ab', 'app@sha256:ab'] }],
    containers: [{ name: 'db.1.t1', taskId: 't1', layerBytes: 4096 }],
  })
  t.deepEqual(translateSettings(facts), {
    settings: { 'insecure-registries': ['r.example'], labels: ['rack=1'], 'log-driver': 'journald', 'log-opts': {} },
    ignored: ['bip'],
  })
  t.throws(() => parseFacts('Welcome!'), { message: 'its answer is incomplete' })
})
