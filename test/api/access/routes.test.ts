// Every route, with each role.
import { readdirSync, readFileSync } from 'node:fs'
import test from 'ava'
import { UserRole } from '#proto'
import { DISCOVERY_ROUTES } from '../../../src/api/access/discovery.js'
import { imageInPath, imageInQuery } from '../../../src/api/access/targets.js'
import { ROUTE_TABLE } from '../../../src/api/route-table.js'
import { ManagerLab } from '../../manager/lab.js'
import { RouteProbe } from '../../support/route-probe.js'
import { type Client, ManagerApi } from './kit.js'

const withMethod = (method: string, paths: string): string[] =>
  paths
    .trim()
    .split(/\s+/)
    .map((path) => `${method} ${path}`)

const FOR_DISCOVERY = [
  'HEAD /_ping',
  ...withMethod(
    'GET',
    `/_ping /version /info /events /containers/json /containers/:id/json /services /services/:id /tasks /tasks/:id
    /networks /networks/ /networks/:id /nodes /nodes/:id`,
  ),
]
const FOR_VIEWERS = [
  ...FOR_DISCOVERY,
  ...withMethod(
    'GET',
    `/services/:id/logs /tasks/:id/logs /containers/:id/logs /containers/:id/stats /secrets /secrets/:id /configs
    /configs/:id /volumes /volumes/:name /shoal/whoami /shoal/gateway /shoal/services/:id/explain
    /shoal/services/:id/trace
    /shoal/secrets/:id/versions /shoal/configs/:id/versions /shoal/networks/:id/usage /shoal/volumes
    /shoal/volumes/:name /shoal/backups /shoal/backups/runs /shoal/domains /shoal/domains/:name/explain
    /shoal/stacks/:name/logs /shoal/stacks/:name/revisions /shoal/stacks/:name/volumes /shoal/stacks/:name/grants
    /shoal/stacks/:name/deployments /shoal/stacks/:name/deployments/:id /shoal/stacks/:name/capabilities /shoal/quotas
    /shoal/stacks/:name/deployed /shoal/check /shoal/forecast /shoal/logs /shoal/status /shoal/changes /shoal/stats /shoal/usage /shoal/timeline`,
  ),
]
const FOR_DEPLOYERS = [
  ...FOR_VIEWERS,
  ...withMethod('GET', '/distribution/* /shoal/stacks/:name/image /shoal/backups/archive /exec/:id/json'),
  ...withMethod('POST', '/grpc /session'),
  ...['GET', 'HEAD', 'PUT'].map((method) => `${method} /containers/:id/archive`),
  'GET /shoal/backups/files',
  'GET /shoal/stacks/:name/project',
  ...['GET', 'POST', 'DELETE'].map((method) => `${method} /shoal/stacks/:name/env`),
  'DELETE /shoal/stacks/:name/copy',
  'GET /shoal/stacks/:name/access-log',
  ...['POST', 'DELETE'].map((method) => `${method} /shoal/stacks/:name/maintenance`),
  ...withMethod('GET', '/shoal/stacks/:name/image/migrations'),
  ...withMethod('GET', '/shoal/stacks/:name/image/user'),
  ...withMethod('GET', '/shoal/stacks/:name/image/volumes /shoal/stacks/:name/nodes /shoal/stacks/:name/files'),
  'POST /shoal/stacks/:name/files',
  ...withMethod('POST', '/shoal/services/:id/forward /shoal/services/:id/run'),
  ...withMethod('GET', '/shoal/volumes/:name/source'),
  ...withMethod('POST', '/shoal/stacks/:name/volumes /shoal/volumes/:name/source/:id/commit'),
  'PUT /shoal/volumes/:name/source/:id',
  'POST /shoal/backups/verify',
  'POST /shoal/restore-points/restore',
  'GET /shoal/volumes/:name/restore-points',
  'GET /shoal/volumes/:name/restores/:id',
  'GET /shoal/stacks/:name/restore-point',
  'GET /shoal/volumes/:name/archive',
  'HEAD /shoal/volumes/:name/archive',
  'GET /shoal/volumes/:name/files',
  'GET /shoal/volumes/:name/retired-copies',
  'POST /shoal/volumes/:name/adopt',
  'POST /shoal/volumes/:name/adopt-copy',
  'POST /shoal/volumes/:name/move',
  'POST /shoal/volumes/:name/cancel-move',
  'POST /shoal/volumes/prune-retired',
  ...withMethod(
    'DELETE',
    '/services/:id /networks/:id /secrets/:id /configs/:id /shoal/volumes/:name /shoal/stacks/:name/volumes',
  ),
  ...withMethod('POST', '/auth /images/load /shoal/backups/run /shoal/backups/restore /shoal/backups/cancel'),
  ...withMethod(
    'POST',
    `/services/create /services/:id/update /shoal/services/:id/restart /shoal/services/:id/stop
    /shoal/services/:id/start /networks/create /secrets/create /secrets/:id/update /shoal/secrets/:id/update
    /shoal/secrets/:id/rollback /configs/create /configs/:id/update /shoal/configs/:id/update
    /shoal/configs/:id/rollback /shoal/stacks/:name/revisions/begin /shoal/stacks/:name/revisions/end
    /shoal/stacks/:name/deployments /shoal/stacks/:name/deployments/cancel /shoal/stacks/:name/deployments/dry-run
    /shoal/stacks/:name/deployments/:id/cancel /shoal/stacks/:name/deployments/refusal
    /shoal/stacks/:name/update-safety /shoal/stacks/:name/check /containers/:id/exec /exec/:id/start /exec/:id/resize`,
  ),
]

let routes: string[]
let lab: ManagerLab
let api: ManagerApi
test.before(async () => {
  routes = (await RouteProbe.open({})).routes.map(({ method, url }) => `${method} ${url}`)
  lab = await ManagerLab.create()
  api = await ManagerApi.start(lab.managers[0]!)
  await api.root.ok('POST', '/shoal/access/enable', { SSHOnly: true })
  for (const Role of ['viewer', 'deployer'])
    await api.root.ok('POST', '/shoal/users', { Name: Role, Role, Stacks: ['x'] })
})
test.after.always(async () => {
  await api?.close()
  await lab.close()
})

test('every registered route is in the table', (t) => {
  t.true(routes.length > 150)
  t.deepEqual(
    routes.filter((route) => !ROUTE_TABLE.has(route)),
    [],
    'add them to src/api/route-table.ts',
  )
})

test('every route that is no read declares its audit entry, or that it has none', (t) => {
  const undeclared = [...ROUTE_TABLE].flatMap(([route, { audit, auditByVerb }]) =>
    audit === undefined && !auditByVerb && !/^(GET|HEAD) /.test(route) ? route : [],
  )
  t.deepEqual(undeclared, [], 'see src/api/route-table.ts')
})

test('every route in the table is registered', (t) => {
  t.deepEqual(
    [...ROUTE_TABLE.keys()].filter((route) => !routes.includes(route)),
    [],
  )
})

test('a route for viewers or deployers that names an object checks or filters it', (t) => {
  const unchecked = [...ROUTE_TABLE]
    .filter(([route, { role, target, filter }]) => role !== UserRole.ADMIN && route.includes(':') && !target && !filter)
    .map(([route]) => route)
  t.deepEqual(unchecked, ['GET /nodes/:id', 'POST /exec/:id/start', 'POST /exec/:id/resize', 'GET /exec/:id/json'])
})

test('every route for viewers or deployers says how the owner of its objects is checked', (t) => {
  const missing = [...ROUTE_TABLE]
    .filter(([, { role, target, filter, owner }]) => role !== UserRole.ADMIN && !target && !filter && !owner)
    .map(([route]) => route)
  t.deepEqual(missing, [], 'give them a target, a filter or an owner in src/api/route-table.ts')
})

/** The routes that the client's role is not refused on. */
async function admitted(client: Client, refusal: RegExp): Promise<string[]> {
  const found: string[] = []
  for (const route of routes) {
    const [method, pattern] = route.split(' ') as [string, string]
    const response = await client.open(method, pattern.replace(/:\w+|\*/g, method === 'HEAD' ? 'x_data' : 'x'))
    let body = ''
    if (response.statusCode === 403) for await (const part of response) body += part
    response.destroy()
    if (!(response.statusCode === 403 && (method === 'HEAD' || refusal.test(body)))) found.push(route)
  }
  return found.sort()
}

const registered = (list: readonly string[]): string[] => list.filter((route) => routes.includes(route)).sort()

test("every route for deployers that is about an image resolves it for the user's stack", (t) => {
  // These take no image to read: they create one, and check its name themselves.
  const creating = ['POST /images/load']
  const aboutImages = [...ROUTE_TABLE].filter(
    ([route, { role }]) => role !== UserRole.ADMIN && /image|distribution/.test(route) && !creating.includes(route),
  )
  t.true(aboutImages.length >= 5)
  for (const [route, { target }] of aboutImages) t.true(target === imageInQuery || target === imageInPath, route)
})

test('only the known files of routes read an image from the engine', (t) => {
  const readers = readdirSync('src/api/routes').filter((file) =>
    /images\s*\.(get|identify|topLayerFiles)\(|localImage\(|fetchImage\(/.test(
      readFileSync(`src/api/routes/${file}`, 'utf8'),
    ),
  )
  const forAdmins = ['compose-state.ts', 'image-preload.ts', 'images.ts']
  // The first three have a target above, services.ts reads the image of an accepted service, and project-files.ts the stack's own.
  const checked = ['distribution.ts', 'image-user.ts', 'stack-planning.ts', 'services.ts', 'project-files.ts']
  const remedy = 'give the route the target imageInQuery, unless it is for admins'
  t.deepEqual(
    readers.filter((file) => ![...forAdmins, ...checked].includes(file)),
    [],
    remedy,
  )
})

test('a viewer is refused on all other routes', async (t) => {
  t.deepEqual(await admitted(api.as('viewer'), /needs the role (deployer|admin)/), registered(FOR_VIEWERS))
})

test('a deployer is refused on all other routes', async (t) => {
  t.deepEqual(await admitted(api.as('deployer'), /needs the role admin/), registered(FOR_DEPLOYERS))
})

test('the discovery socket refuses all other routes', async (t) => {
  t.deepEqual(await admitted(api.discovery, /discovery socket does not serve/), [...FOR_DISCOVERY].sort())
  t.is(DISCOVERY_ROUTES.size, FOR_DISCOVERY.length)
})

test('another spelling of a path has the same role', async (t) => {
  for (const path of ['/v1.12/swarm', '/%73warm', '/swarm?x=/services'])
    t.is((await api.as('deployer').call('GET', path)).status, 403, path)
  t.is((await api.as('deployer').call('PUT', '/containers/x/json')).status, 404)
})
