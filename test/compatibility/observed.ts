// The part of a build's interface that only a running daemon shows: routes, response fields and metrics.
import { readFileSync } from 'node:fs'
import { call, until } from '../integration/support.js'
import type { ApiRecord } from './api-recorder.js'
import { API_RECORDS, type Cluster, METRICS_ADDRESS } from './cluster.js'
import { type Entry, entry } from './interface-list.js'

/** Objects whose keys are data, such as names and IDs. Those of `Attributes` depend on which events are still kept. */
const MAPS = new Set([
  ...[
    'Attributes',
    'Containers',
    'DriverOpts',
    'EndpointsConfig',
    'ExposedPorts',
    'IndexConfigs',
    'Labels',
    'Networks',
    'networks',
  ],
  ...['Options', 'PortBindings', 'Ports', 'RunningTasks', 'Runtimes', 'Services', 'Subnets', 'Volumes'],
])
/** Fields that depend on the kernel or the version of cgroups. */
const HOST_SPECIFIC = /^(blkio_stats\.|memory_stats\.(stats\.|max_usage|failcnt)|pids_stats\.limit|.*percpu_usage)/

/** Copies of objects whose fields are listed under their own routes. */
const EMBEDDED =
  /(\.PreviousSpec|\/status \.(Nodes|Services)|\/revisions \.Services|\/df \.(Containers|Images)|Attachments\.Network)$/
/** A route for all methods also has those that only some versions of Node.js know. */
const METHODS = ['DELETE', 'GET', 'HEAD', 'OPTIONS', 'POST', 'PUT']

/** Parameters have no names, since renaming one changes nothing for clients. */
const routeName = (route: string): string => route.replaceAll(/:\w+/g, '{}')

/** The fields of a response. Each object is one subject, such as "fields GET /services/{} .Spec.Mode". */
export function fieldEntries(request: string, value: unknown, path: readonly string[] = []): Entry[] {
  if (Array.isArray(value)) return value.flatMap((item) => fieldEntries(request, item, path))
  if (typeof value !== 'object' || value === null) return []
  const subject = path.length === 0 ? `fields ${request}` : `fields ${request} .${path.join('.')}`
  if (EMBEDDED.test(subject)) return []
  return Object.entries(value).flatMap(([name, field]) => {
    const fieldPath = [...path, name]
    if (HOST_SPECIFIC.test(fieldPath.join('.'))) return []
    const isMap = MAPS.has(name) && typeof field === 'object' && field !== null && !Array.isArray(field)
    if (!isMap) return [entry(subject, name), ...fieldEntries(request, field, fieldPath)]
    const systemLabels = name === 'Labels' ? Object.keys(field).filter((key) => key.startsWith('com.docker.')) : []
    return [
      entry(subject, name),
      ...systemLabels.map((label) => entry(`${subject}${path.length === 0 ? ' ' : ''}.Labels`, label)),
      ...fieldEntries(request, Object.values(field), [...fieldPath, '*']),
    ]
  })
}

/** The names of metrics and of their labels. Those of Node.js itself depend on its version. */
export function metricEntries(text: string): Entry[] {
  return [...text.matchAll(/^(?!nodejs_)(\w+)(?:\{(.*)\})? /gm)].flatMap(([, name, labels = '']) => [
    entry('metrics', name!),
    ...[...labels.matchAll(/(\w+)="(?:[^"\\]|\\.)*"/g)].map(([, label]) => entry(`metrics ${name}`, label!)),
  ])
}

/** Requests for the objects of objects.ts. Parameters are in braces. */
async function requests({ manager }: Cluster, image: string): Promise<string[]> {
  const get = <T>(path: string): Promise<T> => call<T>(manager.socket, 'GET', path)
  const [task] = await get<{ ID: string }[]>('/tasks?filters={"service":{"web":true}}')
  const exec = await call<{ Id: string }>(manager.socket, 'POST', '/containers/plain/exec', { body: { Cmd: ['true'] } })
  return [
    ...['/version', '/info', '/system/df', '/system/check', '/events?since=1&until=NOW'],
    ...['/containers/json?size=1', '/containers/{plain}/json?size=1', '/containers/{plain}/top'],
    ...['/containers/{plain}/changes', '/containers/{plain}/stats?stream=0', `/exec/{${exec.Id}}/json`],
    ...['/images/json', `/images/{${image}}/json`, `/images/{${image}}/history`, `/distribution/{${image}}/json`],
    ...['/networks', '/networks/{local}', '/networks/{front}', '/volumes', '/volumes/{files}'],
    ...['/swarm', '/swarm/unlockkey', '/nodes', `/nodes/{${manager.name}}`],
    ...['/services?status=1', '/services/{web}', '/tasks', `/tasks/{${task!.ID}}`],
    ...['/secrets', '/secrets/{password}', '/configs', '/configs/{settings}'],
    ...['/shoal/secrets/{password}/versions', '/shoal/configs/{settings}/versions'],
    ...['/shoal/status', '/shoal/node/raft', '/shoal/stats?stream=0', '/shoal/usage?service=web', '/shoal/rebalance'],
    ...['/shoal/services/{web}/explain', '/shoal/networks/{front}/usage', '/shoal/compose/{tools}/state'],
    ...['/shoal/volumes', '/shoal/volumes/{data}', '/shoal/backups', '/shoal/backups/targets', '/shoal/backups/runs'],
    ...['/shoal/gateway', '/shoal/domains', '/shoal/alerts', '/shoal/registries', '/shoal/timeline'],
    ...['/shoal/stacks/{shop}/revisions', '/shoal/stacks/{shop}/volumes'],
  ]
}

/** Requests that change nothing, for the responses that api-recorder.ts logs. */
async function sendPosts({ manager }: Cluster): Promise<void> {
  const prunes = ['containers', 'images', 'networks', 'volumes'].map(
    (kind) => `/${kind}/prune?filters={"label":["absent"]}`,
  )
  for (const path of [...prunes, '/build/prune', '/containers/plain/update', '/shoal/networks/examine'])
    await call(manager.socket, 'POST', path, { body: {} }).catch(() => null) // its fields are then missing
  await call(manager.socket, 'POST', '/shoal/rebalance', { body: { DryRun: true } }).catch(() => null)
}

/** A stream has one JSON value a line. */
const valuesOf = (body: unknown): unknown =>
  typeof body === 'string' ? body.split('\n').flatMap((line) => (line.trim() ? [JSON.parse(line)] : [])) : body

/** What the first manager of a cluster with all objects shows now. A request that fails contributes nothing. */
export async function observedEntries(cluster: Cluster): Promise<Entry[]> {
  const { lab, manager } = cluster
  const responses = (await requests(cluster, cluster.image)).map(async (request) => {
    const path = request.replaceAll(/[{}]/g, '').replace('NOW', String(Math.floor(lab.clock.now() / 1000)))
    const body = await call(manager.socket, 'GET', path).catch(() => null)
    return fieldEntries(`GET ${request.replaceAll(/\{.*?\}/g, '{}').split('?')[0]}`, valuesOf(body))
  })
  const fields = (await Promise.all(responses)).flat()
  await sendPosts(cluster)
  const curl = ['curl', '-fsS', '--noproxy', '*', `http://${METRICS_ADDRESS}/metrics`]
  const metrics = await until('the daemon serves metrics', 60, () => lab.inNetns(manager.netns, curl))
  const records = valuesOf(readFileSync(cluster.file(API_RECORDS), 'utf8')) as ApiRecord[]
  return [
    ...fields,
    ...metricEntries(metrics),
    ...records
      .filter(({ method }) => METHODS.includes(method))
      .flatMap(({ method, route, response }) =>
        response === undefined
          ? entry(`routes ${method}`, routeName(route))
          : fieldEntries(`${method} ${routeName(route)}`, JSON.parse(response)),
      ),
  ]
}
