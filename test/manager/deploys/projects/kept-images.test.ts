// Which nodes keep a project's images for a failover, and the phase that has them fetch those.
import { createServer } from 'node:http'
import { duplexPair } from 'node:stream'
import test from 'ava'
import { FindImageResponse, ImageAnswer, Mount, Node, NodeAnswer, NodeState, Service, Volume } from '#proto'
import { STACK_LABEL } from '../../../../src/common/rules/stack-label.js'
import { managerImages } from '../../../../src/manager/deploys/projects/kept-images.js'
import type { ImageModules } from '../../../../src/manager/deploys/projects/phase-contract.js'
import { prepareFailoverImages } from '../../../../src/manager/deploys/projects/protection-phases.js'
import type { ReadView } from '../../../../src/manager/store/index.js'
import { named, spec } from '../../control/lab.js'
import { startCluster } from '../../support/cluster.js'
import { FakeClock } from '../../support/fake-clock.js'

const DIGEST = `sha256:${'1'.repeat(64)}`
const [BUILT, PUBLISHED, IN_SWARM] = ['shop-web:latest', 'postgres:17', '127.0.0.1:5000/api:1'].map(
  (name) => `${name}@${DIGEST}`,
) as [string, string, string]

/** The project `shop` on m1, with the standby of its database on w1. m3 is down. */
function viewOf({ labels = { 'shoal.standby': '5s' } as Record<string, string>, isProject = true } = {}): ReadView {
  const serviceOf = (image: string): Service => {
    const mounts = image === PUBLISHED ? [Mount.create({ source: 'data', volumeLabels: labels })] : []
    return Service.create({ spec: spec({ annotations: named(image, { [STACK_LABEL]: 'shop' }) }, { image, mounts }) })
  }
  const nodeOf = (id: string) => ({
    ...Node.create({ id }),
    description: { hostname: id },
    managerStatus: id.startsWith('m') ? {} : null,
    status: { state: id === 'm3' ? NodeState.NODE_DOWN : NodeState.NODE_READY },
  })
  const volume = {
    ...Volume.create(),
    spec: { annotations: named('data') },
    standby: { nodeId: 'w1', images: [PUBLISHED] },
  }
  const tables: Record<string, unknown[]> = {
    service: [BUILT, PUBLISHED, IN_SWARM].map(serviceOf),
    projectRecord: isProject ? [{ id: 'shop' }] : [],
  }
  const nodes = ['m1', 'm2', 'm3', 'w1', 'w2'].map(nodeOf)
  return {
    list: (kind: string) => (kind === 'node' ? nodes : (tables[kind] ?? [])),
    get: (kind: string, id: string) => (kind === 'imageTag' && id === 'docker.io/library/shop-web:latest' ? {} : null),
    byName: () => volume,
    servicesPublishing: () => [],
    iterateServicesOfStack: () => tables.service,
    iterateTasksOfService: () => [],
  } as unknown as ReadView
}

test('managers keep the images that no outside registry has, of projects with a standby', (t) => {
  t.deepEqual(managerImages(viewOf()), [BUILT, IN_SWARM])
  t.deepEqual(managerImages(viewOf({ labels: {} })), [])
  t.deepEqual(managerImages(viewOf({ isProject: false })), [])
})

test('a deploy has each ready node fetch the images that it keeps and lacks, and names those that fail', async (t) => {
  const fetched: string[] = []
  const connectToNode = async (nodeId: string) => {
    const [near, far] = duplexPair()
    createServer(({ url }, response) => {
      const reference = new URLSearchParams(url!.split('?')[1]).get('reference')
      fetched.push(`${nodeId} ${reference}`)
      response.end(reference === IN_SWARM ? '{"error":"no space left"}\n' : '')
    }).emit('connection', far)
    return near
  }
  const modules: Omit<ImageModules, 'store'> = {
    clock: new FakeClock(),
    connectToNode,
    permitImage: async () => {},
    lookUpImage: async () => FindImageResponse.create({ digest: DIGEST }),
    queryNodesForImage: async () => [
      NodeAnswer.create({ nodeId: 'm1', answer: ImageAnswer.create({ isWhole: true }) }),
    ],
  }
  const errors = await prepareFailoverImages({ ...modules, store: { view: viewOf } } as ImageModules, {
    stack: 'shop',
    signal: new AbortController().signal,
    onProgress: async () => {},
  })
  t.deepEqual(fetched, [`m2 ${BUILT}`, `w1 ${PUBLISHED}`, `m2 ${IN_SWARM}`])
  t.deepEqual(errors, ['image 127.0.0.1:5000/api:1 is not on m2 yet: no space left'])
})

test('a deploy without a standby has the spare copy of a built image fetched, also by a worker', async (t) => {
  const c = await startCluster(2)
  await c.createService('web', { image: IN_SWARM, spec: { annotations: named('web', { [STACK_LABEL]: 'shop' }) } })
  await c.createService('db', { image: PUBLISHED, spec: { annotations: named('db', { [STACK_LABEL]: 'shop' }) } })
  await c.clock.advance(1000)
  const web = c.store
    .view()
    .list('task')
    .find((task) => task.spec?.container?.image === IN_SWARM)!
  const other = web.nodeId === 'n1' ? 'n2' : 'n1'
  const calls: string[] = []
  const modules: ImageModules = {
    store: c.store,
    clock: new FakeClock(),
    lookUpImage: async () => FindImageResponse.create({ digest: DIGEST }),
    queryNodesForImage: async () => [],
    permitImage: async (reference, nodeIds) => void calls.push(`permit ${nodeIds} ${reference}`),
    connectToNode: async (nodeId) => {
      const [near, far] = duplexPair()
      calls.push(`fetch ${nodeId}`)
      createServer((_, response) => response.end()).emit('connection', far)
      return near
    },
  }
  const request = { stack: 'shop', signal: new AbortController().signal, onProgress: async () => {} }
  t.deepEqual(await prepareFailoverImages(modules, request), [])
  t.deepEqual(calls, [`permit ${other} ${IN_SWARM}`, `fetch ${other}`])
})
