// A stack file can set what `service create` can, and a network or volume that differs from the file is reported.
import test from 'ava'
import { serviceSpecFrom } from '../../src/api/convert/service.js'
import type { ServiceSpecBody } from '../../src/api/convert/service-json.js'
import { Command } from '../../src/cli/flags.js'
import { createFlags, createSpec } from '../../src/cli/service/flags.js'
import type { ExistingNetwork } from '../../src/compose/drift.js'
import {
  findConflicts,
  type NodeVolume,
  planStack,
  replacing,
  type ServiceSpec,
  serviceSpec,
  stateOf,
  volumesOf,
} from '../../src/compose/stack/index.js'
import { stackOf } from './support.js'

const find = (kind: string, key: string) => ({ id: `${kind}-${key}`, name: `s_${key}` })
const project = (keys: string, rest = '') => stackOf(`services: {a: {image: a, ${keys}}}\n${rest}`)
const specOf = (keys: string, rest = ''): ServiceSpec => serviceSpec(project(keys, rest), 'a', find)
const OWN = { 'com.docker.stack.namespace': 's' }

/** The parts of a specification that the cases below set, as the managers get them. */
function stored(json: object) {
  const { task, endpoint } = serviceSpecFrom(JSON.parse(JSON.stringify(json)) as ServiceSpecBody, '')
  const { host, mounts } = task!.container!
  return { host, mounts, ports: endpoint?.ports, generic: task!.resources?.reservations?.generic ?? [] }
}

test('each key gives the same specification as its flag of service create', (t) => {
  const cases: readonly [string, string][] = [
    ['shm_size: 256m', '--shm-size 256m'],
    ['privileged: true', '--privileged'],
    ['pid: host, ipc: none, cgroup_parent: /x', '--pid host --ipc none --cgroup-parent /x'],
    ['devices: [/dev/kvm, "/dev/fuse:/dev/f:r"]', '--device /dev/kvm --device /dev/fuse:/dev/f:r'],
    ['security_opt: ["no-new-privileges:true"]', '--security-opt no-new-privileges:true'],
    ['gpus: [{count: 2}]', '--gpus 2'],
    ['gpus: all', '--gpus all'],
    ['gpus: [{device_ids: ["0", "2"]}]', '--gpus "device=0,2"'],
    ['devices: ["vendor.com/gpu=0:1"]', '--device vendor.com/gpu=0:1'],
    ['deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 1}]}}}', '--gpus 1'],
    ['ports: ["127.0.0.1:5432:5432"]', '-p 127.0.0.1:5432:5432'],
    ['ports: ["[::1]:53:53/udp"]', '-p [::1]:53:53/udp'],
    ['ports: ["0.0.0.0:80:80"]', '-p 80:80'],
    ['tmpfs: /run', '--mount type=tmpfs,dst=/run'],
    ['tmpfs: ["/run:size=1m,mode=1770,ro"]', '--mount type=tmpfs,dst=/run,tmpfs-size=1m,tmpfs-mode=1770,ro'],
    ['volumes: ["/a:/b"]', '--mount type=bind,src=/a,dst=/b'],
    [
      'volumes: [{type: bind, source: /a, target: /b, bind: {create_host_path: true, recursive: disabled}}]',
      '--mount type=bind,src=/a,dst=/b,bind-create-src,bind-recursive=disabled',
    ],
  ]
  for (const [keys, flags] of cases) {
    const command = createFlags(new Command()).parse(flags.split(' '), { from: 'user' })
    t.deepEqual(stored(specOf(keys)), stored(createSpec('a', [], command.opts())), keys)
  }
  t.deepEqual(stored(specOf('device_cgroup_rules: ["c 1:3 r"]')).host?.deviceCgroupRules, ['c 1:3 r'])
  t.deepEqual(stored(specOf('tmpfs: ["/t:exec,uid=7,size=10%"]')).mounts[0]?.tmpfsOptions, [
    'exec',
    'uid=7',
    'size=10%',
  ])
})

test('values that no service can have are refused with their place in the file', (t) => {
  const cases: readonly [string, RegExp][] = [
    ['gpus: [{count: 1, options: {a: b}}]', /services\.a\.gpus: no device driver has options/],
    ['deploy: {resources: {reservations: {devices: [{driver: cdi, capabilities: [gpu]}]}}}', /needs device_ids/],
    ['deploy: {resources: {reservations: {devices: [{capabilities: [tpu], count: 1}]}}}', /only GPUs/],
    ['pid: "container:x"', /services\.a\.pid: "container:x" is not supported .* use host, private$/],
    ['volumes: [{type: bind, source: /a, target: /b, bind: {recursive: sometimes}}]', /"sometimes" is not valid/],
  ]
  for (const [keys, message] of cases) t.throws(() => project(keys), { message }, keys)
})

test('an option that the file no longer has is a change, and is sent as an empty value', (t) => {
  const old = specOf('shm_size: 1g, ports: ["127.0.0.1:80:80"]')
  const existing = { services: [{ ID: 'a', Version: { Index: 1 }, Spec: old }], networks: [], tasks: [] }
  const [step] = planStack(project('ports: [{target: 80, published: 80, mode: host}]'), existing, find).services
  t.deepEqual(step!.changes, ['EndpointSpec.Ports', 'HostConfig.ShmSize 1073741824 -> none'])
  const body = replacing(old, step!.spec)
  t.deepEqual(body.TaskTemplate.ContainerSpec.HostConfig, {})
  t.is(body.EndpointSpec?.Ports?.[0]?.HostIP, '')
})

test('a scheduled job is neither waited for nor updated again', (t) => {
  const keys = 'deploy: {mode: replicated-job, labels: {shoal.schedule: "0 3 * * *"}}'
  const service = { ID: 'a', Version: { Index: 1 }, Spec: { ...specOf(keys), Schedule: { Cron: '0 3 * * *' } } }
  t.is(stateOf(service, []).is, 'complete')
  t.is(planStack(project(keys), { services: [service], networks: [], tasks: [] }, find).services[0]!.do, 'keep')
})

test('a network that differs from the file is an error, and one with other labels a warning', (t) => {
  const network: ExistingNetwork = {
    Id: 'n',
    Name: 's_default',
    Driver: 'overlay',
    Labels: OWN,
    IPAM: {
      Driver: 'default',
      Options: { 'com.docker.network.ipam.serial': 'true' },
      Config: [{ Subnet: '10.0.4.0/23', Gateway: '10.0.4.1' }],
    },
    Options: { 'com.docker.network.driver.overlay.vxlanid_list': '4097' },
  }
  const check = (definition: string, actual: Partial<ExistingNetwork> = {}) =>
    findConflicts(project('', `networks: {default: {${definition}}}`), [{ ...network, ...actual }], [])
  const none = { errors: [], warnings: [] }
  t.deepEqual(check(''), none)
  t.deepEqual(check('ipam: {config: [{subnet: 10.0.4.0/24, gateway: 10.0.4.1}]}'), none, 'it was resized')
  t.deepEqual(check('internal: true', { Labels: {} }), none, 'it is not of this stack')
  const cases: readonly [string, Partial<ExistingNetwork>, string][] = [
    ['internal: true', {}, 'internal false -> true'],
    ['', { Attachable: true }, 'attachable true -> false'],
    ['', { EnableIPv6: true }, 'enable_ipv6 true -> false'],
    ['driver: macvlan', {}, 'driver overlay -> macvlan'],
    ['driver_opts: {encrypted: ""}', {}, 'driver_opts.encrypted'],
    ['', { Options: { encrypted: '' } }, 'driver_opts.encrypted'],
    ['ipam: {config: [{subnet: 10.9.0.0/24}]}', {}, 'subnet 10.0.4.0/23 -> 10.9.0.0/24'],
    ['ipam: {config: [{subnet: 10.0.4.0/22}]}', {}, 'subnet 10.0.4.0/23 -> 10.0.4.0/22'],
    ['ipam: {config: [{subnet: 10.0.4.0/23, gateway: 10.0.4.9}]}', {}, 'gateway 10.0.4.1 -> 10.0.4.9'],
  ]
  for (const [definition, actual, change] of cases)
    t.true(check(definition, actual).errors[0]?.includes(`network s_default differs from the file (${change})`), change)
  const labelled = check('labels: {a: b}')
  t.deepEqual(labelled.errors, [])
  t.regex(labelled.warnings[0]!, /\(labels\.a\)/)
})

test('a volume that differs from the file is reported with its nodes, and without the values of its options', (t) => {
  const mount = 'volumes: ["data:/d"]'
  const on = (Hostname: string, o: string, Name = 's_data'): NodeVolume => ({
    Hostname,
    Name,
    Driver: 'local',
    Labels: OWN,
    Options: { o },
  })
  const errors = (definition: string, volumes: readonly NodeVolume[]) =>
    findConflicts(project(mount, `volumes: {data: {${definition}}}`), [], volumes).errors
  t.deepEqual(errors('driver_opts: {o: new}', [on('m1', 'new'), on('w1', 'old', 's_other')]), [])
  const [error = ''] = errors('driver_opts: {o: new}', [on('m1', 'new'), on('w1', 'password=hush')])
  t.regex(error, /volumes\.data: volume s_data on w1 differs from the file \(driver_opts\.o\)/)
  t.notRegex(error, /hush/)
  t.is(errors('', [on('m1', 'old')]).length, 1, 'the options were removed')
  const templated = 'name: "d-{{.Task.Slot}}", driver_opts: {o: "dir={{.Task.Slot}}"}'
  t.deepEqual(errors(templated, [on('m1', 'dir=1', 'd-1')]), [])
  t.is(errors(templated, [on('m1', 'path=1', 'd-1')]).length, 1)
  const old = { ID: 'a', Version: { Index: 1 }, Spec: specOf(mount, 'volumes: {data: {driver: nfs}}') }
  t.regex(errors('', volumesOf([old]))[0]!, /volume s_data differs from the file \(driver nfs -> local\)/)
})

test('labels of Shoal can be added to a volume that exists, and other labels cannot', (t) => {
  const existing: NodeVolume = { Hostname: 'w1', Name: 's_data', Driver: 'local', Labels: OWN, Options: {} }
  const warnings = (labels: string) =>
    findConflicts(project('volumes: ["data:/data"]', `volumes: {data: {labels: {${labels}}}}`), [], [existing]).warnings
  t.deepEqual(warnings('shoal.home: one'), [])
  t.deepEqual(warnings('shoal.size: 1G, shoal.standby: 10s, shoal.failover.max-loss: 2m, shoal.backup.mode: stop'), [])
  t.deepEqual(warnings('shoal.standy: 10s, shoal.failover.maxloss: 2m'), [])
  t.is(warnings('owner: shop').length, 1)
})

test("the gateway's labels follow a secret or config of the stack whose file has changed", (t) => {
  const labels = {
    'shoal.domain.auth': 'secret:users',
    'shoal.domain.tls': 'secret:outside',
    'shoal.domain.error-page': 'config:page',
    other: 'secret:users',
  }
  const files = 'secrets: {users: {environment: U}, outside: {external: true}}\nconfigs: {page: {content: x}}'
  const p = project(`deploy: {labels: ${JSON.stringify(labels)}}`, files)
  t.like(serviceSpec(p, 'a', find).Labels, labels)
  t.like(serviceSpec(p, 'a', (_, key) => ({ id: key, name: `s_${key}.v2` })).Labels, {
    ...labels,
    'shoal.domain.auth': 'secret:s_users.v2',
    'shoal.domain.error-page': 'config:s_page.v2',
  })
})

test("an empty entrypoint clears the image's", (t) => {
  for (const value of ['""', '[]']) t.deepEqual(specOf(`entrypoint: ${value}`).TaskTemplate.ContainerSpec.Command, [''])
  t.is(specOf('entrypoint: null').TaskTemplate.ContainerSpec.Command, undefined)
  t.like(createSpec('a', [], { mode: 'replicated', entrypoint: '' }), {
    TaskTemplate: { ContainerSpec: { Command: [''] } },
  })
})

test('an invalid image reference is refused when the file is read', (t) => {
  for (const image of ['shop:', 'registry.example/:1', '/shop', 'Shop:1'])
    t.throws(() => stackOf(`services: {a: {image: "${image}"}}`), {
      message: new RegExp(`services\\.a\\.image: invalid reference format "${image}"`),
    })
})

test('restart: "no" gets a warning, unless it has its effect', (t) => {
  const warnings = (keys: string, others = ''): string[] => {
    const all: string[] = []
    stackOf(`services: {a: {image: a, restart: "no", ${keys}}, ${others}}`, {}, all)
    return all
  }
  t.regex(warnings('').join(), /services\.a\.restart: "no" is ignored.*restart_policy\.condition/)
  t.deepEqual(warnings('deploy: {restart_policy: {condition: none}}'), [])
  t.deepEqual(warnings('', 'b: {image: b, depends_on: {a: {condition: service_completed_successfully}}}'), [])
})
