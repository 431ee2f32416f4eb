import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { gpuRequest } from '../../../src/cli/container/gpus.js'
import { CdiRegistry } from '../../../src/engine/devices/cdi-registry.js'
import {
  checkDeviceRequests,
  deviceInventory,
  requestedDeviceEdits,
} from '../../../src/engine/devices/device-requests.js'
import type { DeviceRequest } from '../../../src/engine/index.js'
import { parseCdiSpec } from '../../../src/engine/spec/cdi-spec.js'

/** Two spec directories, and a function that writes a file into them. */
function specDirs(t: ExecutionContext) {
  const root = mkdtempSync(join(tmpdir(), 'shoal-cdi-'))
  t.teardown(() => rmSync(root, { recursive: true, force: true }))
  const dirs = [join(root, 'etc'), join(root, 'run')]
  for (const dir of dirs) mkdirSync(dir)
  const write = (name: string, content: string | Buffer | object, mode = 0o644): void =>
    writeFileSync(
      join(root, name),
      typeof content === 'string' || Buffer.isBuffer(content) ? content : JSON.stringify(content),
      { mode },
    )
  return { root, write, registry: new CdiRegistry(() => [...dirs, join(root, 'missing')]) }
}

const spec = (kind: string, devices: Record<string, object>, containerEdits: object = {}): object => ({
  cdiVersion: '0.7.0',
  kind,
  containerEdits,
  devices: Object.entries(devices).map(([name, edits]) => ({ name, containerEdits: edits })),
})
const env = (name: string): object => ({ env: [`${name}=1`] })
const named = (...DeviceIDs: string[]) => ({ DeviceRequests: [{ Driver: 'cdi', DeviceIDs }] })

test('a device gets the edits of its file once, and its nodes are completed from the host', async (t) => {
  const { write, registry } = specDirs(t)
  const hook = { hookName: 'createContainer', path: '/bin/hook' }
  const mounts = [{ hostPath: '/lib/a.so', containerPath: '/usr/lib/a.so', options: ['ro'] }]
  const devices = {
    a: { deviceNodes: [{ path: '/dev/a', hostPath: '/dev/zero', permissions: 'r' }], additionalGids: [0, 44] },
    b: { deviceNodes: [{ path: '/dev/b', type: 'b', major: 7, minor: 9, uid: 3 }], env: ['MODE=b'] },
  }
  write('etc/v.json', spec('vendor.com/thing', devices, { env: ['MODE=common'], hooks: [hook], mounts }))
  const edits = await requestedDeviceEdits(registry, {
    ...named('vendor.com/thing=b'),
    Devices: [{ PathOnHost: 'vendor.com/thing=a' }],
  })
  t.deepEqual(edits, {
    env: ['MODE=b'],
    nodes: [
      { path: '/dev/a', type: 'c', major: 1, minor: 5, fileMode: 0o666, uid: undefined, gid: undefined, access: 'r' },
      { path: '/dev/b', type: 'b', major: 7, minor: 9, fileMode: 0o666, uid: 3, gid: undefined, access: 'rwm' },
    ],
    mounts: [{ destination: '/usr/lib/a.so', type: 'bind', source: '/lib/a.so', options: ['bind', 'ro'] }],
    hooks: [hook],
    additionalGids: [44],
  })
  t.is(await requestedDeviceEdits(registry, { Devices: [{ PathOnHost: '/dev/null' }] }), null)
})

test('a later directory overrides an earlier one, and changed files are read again', async (t) => {
  const { write, registry } = specDirs(t)
  const envOf = async () => (await requestedDeviceEdits(registry, named('v.com/x=0')))!.env
  write('etc/a.json', spec('v.com/x', { 0: env('ETC') }))
  t.deepEqual(await envOf(), ['ETC=1'])
  const yaml =
    'cdiVersion: 0.6.0\r\nkind: v.com/x\r\ndevices:\r\n- name: 0\r\n  containerEdits:\r\n    hooks: null\r\n    env: [RUN=1]\r\n'
  write('run/a.yaml', Buffer.from(`\ufeff${yaml}`, 'utf16le'))
  t.deepEqual(await envOf(), ['RUN=1'])
  write('run/a.yaml', yaml.replace('RUN', 'CHANGED'))
  t.deepEqual(await envOf(), ['CHANGED=1'])
  write('run/b.json', spec('v.com/x', { 0: env('TWICE') }))
  await t.throwsAsync(envOf, {
    message: /unresolvable CDI devices v.com\/x=0: .* both .*a.yaml and .*b.json define it/,
  })
})

test('an invalid file is reported with its cause, and the others still work', async (t) => {
  const { root, write, registry } = specDirs(t)
  write(
    'etc/good.json',
    spec('v.com/x', { gone: { deviceNodes: [{ path: '/dev/no-such-device' }] }, rdt: { intelRdt: { closID: 'a' } } }),
  )
  write('etc/a.json', spec('v.com/a', { 0: { devicenodes: [] } }))
  write('etc/b.yaml', 'kind: [')
  write('etc/c.json', { ...spec('v.com/c', {}), cdiVersion: '2.0.0' })
  write('etc/d.json', ' '.repeat(5 << 20))
  write('etc/e.json', '')
  mkdirSync(join(root, 'etc/f.json'))
  const { devices, warnings } = await deviceInventory(registry)
  t.deepEqual(
    devices.map((d) => d.name),
    ['v.com/x=gone', 'v.com/x=rdt'],
  )
  const causes = [
    /a.json .*containerEdits .*: devicenodes$/,
    /b.yaml .*line 1/,
    /cdiVersion/,
    /larger than/,
    /must be object/,
    /regular file/,
  ]
  t.is(warnings.length, causes.length)
  for (const [i, cause] of causes.entries()) t.regex(warnings[i]!, cause)
  await t.throwsAsync(requestedDeviceEdits(registry, named('v.com/x=gone')), {
    message: /no-such-device is not a device/,
  })
  await t.throwsAsync(requestedDeviceEdits(registry, named('v.com/x=rdt')), { message: /intelRdt .* not supported/ })
})

test('--gpus chooses CDI devices by count, index and UUID', async (t) => {
  const { write, registry } = specDirs(t)
  write(
    'etc/n.json',
    spec('nvidia.com/gpu', { 10: env('TEN'), 2: env('TWO'), 'GPU-abc': env('UUID'), all: env('ALL') }),
  )
  write('etc/a.json', spec('amd.com/gpu', { 0: env('AMD0'), 1: env('AMD1') }))
  const envOf = async (flag: string) =>
    (await requestedDeviceEdits(registry, { DeviceRequests: [gpuRequest(flag)] }))?.env.join()
  const cases = {
    all: 'ALL=1',
    1: 'TWO=1',
    0: undefined,
    'device=GPU-abc': 'UUID=1',
    '"device=10,2"': 'TEN=1,TWO=1',
    'capabilities=utility': 'TWO=1',
    'all,driver=amd': 'AMD0=1,AMD1=1',
  }
  for (const [flag, expected] of Object.entries(cases)) t.is(await envOf(flag), expected, flag)
  await t.throwsAsync(envOf('3'), { message: '3 GPUs were requested, but this host has 2 of kind nvidia.com/gpu' })
  t.deepEqual((await deviceInventory(registry)).gpus, ['nvidia.com/gpu=2', 'nvidia.com/gpu=10'])
  t.throws(() => gpuRequest('device=0,1'), { message: /a list of devices needs quotes/ })
  t.throws(() => gpuRequest('many'), { message: /invalid count \(many\)/ })
})

test.serial("without a spec file, GPUs are served by NVIDIA's hook, if it is installed", async (t) => {
  const { root, write, registry } = specDirs(t)
  const { PATH } = process.env
  t.teardown(() => void Object.assign(process.env, { PATH }))
  process.env.PATH = root
  const host = { DeviceRequests: [gpuRequest('2,capabilities=compute')] }
  await t.throwsAsync(requestedDeviceEdits(registry, host), {
    message: /^could not select device driver "" with capabilities: \[\[gpu compute\]\]: no GPU was found/,
  })
  write('nvidia-container-runtime-hook', '#!/bin/sh\n', 0o755)
  const edits = (await requestedDeviceEdits(registry, host))!
  t.deepEqual(edits.env, ['NVIDIA_VISIBLE_DEVICES=0,1', 'NVIDIA_DRIVER_CAPABILITIES=compute'])
  t.like(edits.hooks[0], { hookName: 'prestart', path: join(root, 'nvidia-container-runtime-hook') })
})

test('requests that no host can serve are refused at creation', (t) => {
  const cases: readonly [DeviceRequest, RegExp][] = [
    [{ Driver: 'tpu', Count: 1 }, /could not select device driver "tpu"/],
    [{ Driver: 'nvidia', Count: 1, DeviceIDs: ['0'] }, /cannot set both Count and DeviceIDs/],
    [{ Driver: 'cdi', Count: -1 }, /unexpected count/],
    [{ Driver: 'cdi', DeviceIDs: ['gpu0'] }, /invalid CDI device name "gpu0"/],
    [{ Capabilities: [['gpu']], Count: 1, Options: { a: 'b' } }, /unexpected option "a"/],
  ]
  for (const [request, message] of cases)
    t.throws(() => checkDeviceRequests({ DeviceRequests: [request] }), { message })
})

test('a number with a leading zero is octal, and a name such as 0:1 stays text', async (t) => {
  const nodes = ['0660', '0o660', '432'].map((mode) => `{path: /dev/a, fileMode: ${mode}}`)
  const { devices } = await parseCdiSpec(`cdiVersion: 0.7.0
kind: vendor.com/thing
devices:
  - name: 0:1
    containerEdits: {deviceNodes: [${nodes.join(', ')}]}
`)
  t.is(devices[0]!.name, '0:1')
  t.deepEqual(
    devices[0]!.containerEdits.deviceNodes!.map((node) => node.fileMode),
    [0o660, 0o660, 0o660],
  )
})
