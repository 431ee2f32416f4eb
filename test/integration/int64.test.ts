// Integers at their limits, on one daemon. The docker client decodes each response into Go's types.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { parse } from 'yaml'
import { type Int64, parseJson, RecordDatabase, type ShoalError } from '../../src/common/index.js'
import { needShared } from '../support/shared.js'
import { type Document, leaves } from '../support/swagger-fields.js'
import { call, initSwarm, type Lab, type LabHost, lab, labDir, ok, running, webImage } from './support.js'
import { shoal } from './updates.js'

const ODD = 2n ** 53n + 1n
const MAX = 2n ** 63n - 1n
const UNSIGNED_MAX = 2n ** 64n - 1n
const LONGEST = '2562047h47m16.854775807s'
const LIMITS = [-1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, ODD, MAX, -MAX - 1n, UNSIGNED_MAX]
const INVALID = [1.5, 1e30, -MAX - 2n, UNSIGNED_MAX + 1n]
/** Fields that accept any number, and store the nearest one of their type. */
const CLAMPED = /\.(CpuCount|CpuPercent|IOMaximum|ConsoleSize)/
/** Fields with a smaller type, or a range of their own. All others have to accept 2^53+1 and 2^63-1. */
const NARROW =
  /(Mode|Port|Weight|Tick|\.Replicas|MaxConcurrent|TotalCompletions|^HostConfig\.(CpuShares|CpuPeriod|NanoCpus|OomScoreAdj|MemorySwappiness))$/
/** Results of inspect that clients send back, and values that mean "not set". */
const NOT_STORED = /PrefixLen=|(PidsLimit|MemorySwappiness)=-/
/** Docker 28 does not know them. */
const NEWER_FIELDS = /SwapBytes|MemorySwappiness/

type Fields = Record<string, unknown>
type Path = readonly string[]

let l: Lab
let host: LabHost
let image: string
let description: Document | undefined

test.serial.before(async () => {
  l = await lab('iint', '10.93.164', 1, 0)
  host = l.plan.hosts[0]!
  await initSwarm(host)
  image = await webImage(l, host)
})
test.after.always(() => l?.down())

const post = (path: string, body: object): Promise<{ ID: string; Id: string }> =>
  call(host.socket, 'POST', path, { body })
const valueAt = (object: unknown, path: Path): unknown =>
  path.reduce((o, key) => (o as Fields | undefined)?.[key], object)
const words = (line: string): string[] => line.trim().split(/\s+/)

async function shoalOk(line: string, ...more: string[]): Promise<string> {
  const { status, stdout, stderr } = await shoal(host, ...words(line), ...more)
  if (status !== 0) throw new Error(`shoal ${line}: ${stderr}`)
  return stdout.trim()
}

/** The integer fields of a request body. */
function integerPaths(t: ExecutionContext, route: string): Path[] {
  const file = needShared(t, 'spec', 'engine-api', 'swagger.yaml')
  if (file === null) return []
  description ??= parse(readFileSync(file, 'utf8'), { maxAliasCount: -1, merge: true }) as Document
  const { schema: body } = description.paths[route]!.post!.parameters!.find((p) => p.in === 'body')!
  return leaves(description, body!, [])
    .flatMap(({ path, schema }) =>
      schema.type === 'integer' ? [path] : schema.items?.type === 'integer' ? [[...path, '[]']] : [],
    )
    .map((path) => path.map((step) => ({ '[]': '0', '*': 'bridge', HealthCheck: 'Healthcheck' })[step] ?? step))
}

/** `parts` has what the objects on the path need to be valid, by their names. */
function withValue(base: object, path: Path, value: Int64, parts: Fields = {}): Fields {
  const body = structuredClone(base) as Fields
  let parent = body
  for (const [i, key] of path.slice(0, -1).entries()) {
    parent[key] ??= structuredClone(parts[key]) ?? (path[i + 1] === '0' ? [] : {})
    parent = parent[key] as Fields
  }
  parent[path.at(-1)!] = value
  return body
}

/** Sends each value for each field. Returns those that were accepted. */
async function sendLimits<R>(
  t: ExecutionContext,
  paths: readonly Path[],
  send: (path: Path, value: Int64) => Promise<R>,
): Promise<{ path: Path; value: Int64; result: R }[]> {
  const accepted = []
  const faults: string[] = []
  for (const path of paths)
    for (const value of CLAMPED.test(path.join('.')) ? [ODD, MAX] : [...LIMITS, ...INVALID]) {
      const name = path.join('.')
      try {
        accepted.push({ path, value, result: await send(path, value) })
        if (INVALID.includes(value)) faults.push(`${name} accepts ${value}`)
      } catch (e) {
        const { fields, message } = e as ShoalError
        const isValid = (value === ODD || value === MAX) && !NARROW.test(name)
        if (isValid || fields?.status !== 400) faults.push(`${name}=${value}: ${message}`)
      }
    }
  t.deepEqual(faults, [])
  t.log(`COUNTED: ${paths.length} fields, ${accepted.length} accepted values`)
  return accepted
}

const SHARED_PARTS = {
  Mounts: [{ Type: 'tmpfs', Target: '/t' }],
  Ulimits: [{ Name: 'fsize', Soft: -1, Hard: -1 }],
}

test.serial('large values pass from a stack file through an update and a restart to the kernel', async (t) => {
  const file = join(labDir('iint'), 'stack.yml')
  writeFileSync(
    file,
    `services:
  web:
    image: ${image}
    ulimits: {fsize: {soft: ${ODD}, hard: ${MAX}}}
    stop_signal: SIGKILL
    stop_grace_period: ${LONGEST}
    healthcheck: {test: sleep 0.1, timeout: ${LONGEST}, interval: ${LONGEST}, start_period: ${LONGEST}, start_interval: 100ms}
    deploy:
      resources: {limits: {memory: ${MAX}}}
      restart_policy: {max_attempts: ${UNSIGNED_MAX}, window: 8760h1ns}
`,
  )
  await shoalOk(`stack deploy -c ${file} big`)
  const [task] = await running(host, 'big_web', 1, 60)
  await shoalOk(`stack deploy -c ${file} big`)
  await shoalOk(`service update -d --update-delay ${LONGEST} big_web`)
  await l.killDaemon(host)
  await l.startDaemon(host)
  t.is((await running(host, 'big_web', 1, 60))[0]!.ID, task!.ID)
  const format =
    '{{json .Spec.UpdateConfig.Delay}} {{with .Spec.TaskTemplate.RestartPolicy}}{{.MaxAttempts}} {{json .Window}}{{end}}'
  const expected = `${MAX} ${UNSIGNED_MAX} 31536000000000001`
  t.is(await ok(host, 'service', 'inspect', 'big_web', '-f', format), expected)
  t.is(await shoalOk('service inspect big_web -f', format), expected)
  const id = await ok(host, 'ps', '-q')
  t.is(
    await shoalOk(`inspect ${id} -f`, `{{printf "%d" .HostConfig.Memory}} {{eq .HostConfig.MemorySwap ${MAX}}}`),
    `${MAX} true`,
  )
  for (const pid of ['1', 'self'])
    t.regex(await ok(host, 'exec', id, 'cat', `/proc/${pid}/limits`), new RegExp(`file size +${ODD} +${MAX} `))
  t.regex(await ok(host, 'node', 'ps'), /big_web/)
})

test.serial(
  'a container that an earlier version stored with numbers out of range can be inspected and started',
  async (t) => {
    const id = await shoalOk(`create --ulimit fsize=${MAX} --stop-timeout ${MAX} ${image} echo started`)
    await l.stopDaemon(host)
    const records = new RecordDatabase<Uint8Array>({
      path: join(host.dataRoot, 'engine'),
      scratchDir: labDir('iint'),
      valueEncoding: 'view',
    })
    // That version used JSON.parse and JSON.stringify, and checked no ranges.
    const record = JSON.parse(Buffer.from(new Map(await records.open()).get(id)!).toString())
    Object.assign(record.hostConfig, { CpuCount: 1.5, IOMaximumIOps: 1e30, ConsoleSize: [-1, 0] })
    t.regex(JSON.stringify(record), /"Soft":9223372036854776000/)
    await records.write([{ key: id, value: Buffer.from(JSON.stringify(record)) }], true)
    await records.close()
    await l.startDaemon(host)
    t.is(
      await ok(host, 'inspect', id, '-f', '{{(index .HostConfig.Ulimits 0).Soft}} {{.Config.StopTimeout}}'),
      `${MAX} ${MAX}`,
    )
    t.is(await ok(host, 'start', '-a', id), 'started')
  },
)

test.serial('each integer of a container is refused, or read back exactly', async (t) => {
  const paths = integerPaths(t, '/containers/create')
  if (paths.length === 0) return
  const devices = paths.flatMap(([, name = '']) =>
    /^Blkio.*Device/.test(name) ? [[name, [{ Path: '/dev/null' }]]] : [],
  )
  const parts = {
    ...SHARED_PARTS,
    ...Object.fromEntries(devices),
    RestartPolicy: { Name: 'on-failure' },
    DeviceRequests: [{ Capabilities: [['gpu']] }],
  }
  const accepted = await sendLimits(t, paths, (path, value) => {
    const base = { Image: image, HostConfig: path.includes('MemorySwap') ? { Memory: 2 ** 30 } : {} }
    return post('/containers/create', withValue(base, path, value, parts))
  })
  const found = parseJson(await ok(host, 'container', 'inspect', ...accepted.map((a) => a.result.Id))) as {
    Config: Fields
    HostConfig: Fields
    NetworkSettings: Fields
  }[]
  const bodies = found.map(({ Config, HostConfig, NetworkSettings }) => ({
    ...Config,
    HostConfig,
    NetworkingConfig: { EndpointsConfig: NetworkSettings.Networks },
  }))
  t.deepEqual(
    accepted
      .filter(
        ({ path, value }, i) => !NOT_STORED.test(`${path.join('.')}=${value}`) && valueAt(bodies[i], path) !== value,
      )
      .map((a) => `${a.path.join('.')}=${a.value}`),
    [],
  )
  t.true(words(await ok(host, 'ps', '-aq')).length >= accepted.length)
})

test.serial('each integer of a service is refused, or read back exactly', async (t) => {
  const paths = integerPaths(t, '/services/create')
  if (paths.length === 0) return
  const content = { Name: 'x', Data: 'eA==' }
  const parts = {
    ...SHARED_PARTS,
    Secrets: [{ SecretID: (await post('/secrets/create', content)).ID, SecretName: 'x', File: { Name: 'x' } }],
    Configs: [{ ConfigID: (await post('/configs/create', content)).ID, ConfigName: 'x', File: { Name: 'x' } }],
    Resources: { Limits: { MemoryBytes: 2 ** 30 } },
    DiscreteResourceSpec: { Kind: 'x' },
    Ports: [{ TargetPort: 80 }],
  }
  // Tasks are created, but do not run.
  const TaskTemplate = { ContainerSpec: { Image: image }, Placement: { Constraints: ['node.hostname==none'] } }
  let count = 0
  const accepted = await sendLimits(t, paths, (path, value) => {
    return post('/services/create', withValue({ Name: `s${count++}`, TaskTemplate }, path, value, parts))
  })
  const ids = accepted.map((a) => a.result.ID)
  const changedIn = (output: string): string[] => {
    const found = parseJson(output) as Fields[]
    return accepted.flatMap(({ path, value }, i) =>
      valueAt(found[i]!.Spec, path) === value ? [] : `${path.join('.')}=${value}`,
    )
  }
  t.deepEqual(
    changedIn(await ok(host, 'service', 'inspect', ...ids)).filter((field) => !NEWER_FIELDS.test(field)),
    [],
  )
  t.deepEqual(changedIn(await shoalOk('service inspect', ...ids)), [])
  t.true(words(await ok(host, 'service', 'ls', '-q')).length >= ids.length)
  t.not(await ok(host, 'service', 'ps', '-q', ...ids), '')
  t.regex(await shoalOk('service inspect --pretty', ...ids), new RegExp(`Delay:\\s+${LONGEST}`))
})

test.serial('each integer of the swarm is refused, or read back exactly', async (t) => {
  const paths = integerPaths(t, '/swarm/update')
  if (paths.length === 0) return
  const accepted = await sendLimits(t, paths, async function update(path, value): Promise<unknown> {
    const { Version } = await call<{ Version: { Index: number } }>(host.socket, 'GET', '/swarm')
    try {
      await post(`/swarm/update?version=${Version.Index}`, withValue({}, path, value))
    } catch (e) {
      // ForceRotate starts a rotation, which changes the version too.
      if (/out of sequence/.test((e as Error).message)) return update(path, value)
      throw e
    }
    return valueAt(parseJson(await ok(host, 'info', '-f', '{{json .Swarm.Cluster.Spec}}')), path)
  })
  t.deepEqual(
    accepted.filter(({ value, result }) => result !== value),
    [],
  )
})
