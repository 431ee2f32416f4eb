// The names of built images, in the store of a simulated cluster.
import test, { type ExecutionContext } from 'ava'
import { ImageAnswer } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { ImageSourceSelector } from '../../../src/manager/images/source-selector.js'
import { TagRecorder } from '../../../src/manager/images/tag-recorder.js'
import { createService } from '../../simulation/cluster/commands.js'
import { runScript, ScriptedCluster } from '../../simulation/cluster/scripted-cluster.js'

const BUILT = `sha256:${'1'.repeat(64)}`
const OTHER = `sha256:${'2'.repeat(64)}`
const platforms = [{ os: 'linux', architecture: 'arm64', variant: '' }]

/** m2 has built the image, and w1 has fetched it by its digest. */
class Images extends ScriptedCluster {
  /** What each connected node has under the name. */
  named: Record<string, Partial<ImageAnswer>> = { m1: {}, m2: { digest: BUILT, taggedMs: 5, platforms }, w1: {} }
  holder = 'w1'

  /** A new one each time, as after an election. */
  get selector(): ImageSourceSelector {
    return new ImageSourceSelector({
      store: this.store,
      clock: this.sim.clock,
      ask: async (ids, { digest }) =>
        Object.entries(this.named)
          .filter(([nodeId]) => ids?.includes(nodeId) ?? true)
          .map(([nodeId, named]) => {
            const byDigest = nodeId === this.holder && digest === BUILT ? { digest } : {}
            return { nodeId, answer: ImageAnswer.create({ isWhole: true, ...(digest ? byDigest : named) }) }
          }),
    })
  }

  query = (reference = 'app') => this.selector.query({ nodeId: 'm1', reference, avoid: [], digest: '' })
}

function testImages(title: string, script: (t: ExecutionContext, c: Images) => Promise<void>): void {
  test.serial(title, (t) => runScript({ hosts: ['m1', 'm2', 'w1'] }, (sim) => script(t, new Images(sim))))
}

testImages('the name and platform outlive the build host, while a node has the image', async (t, c) => {
  t.like(await c.query(), { digest: BUILT, platforms })
  delete c.named.m2
  t.like(await c.query('docker.io/library/app:latest'), { digest: BUILT, isPublished: false, platforms })
  t.like(await c.selector.find({ nodeId: 'm1', reference: 'app', avoid: [], digest: '' }), {
    sources: [{ nodeId: 'w1' }],
  })
  c.holder = ''
  t.is((await c.query()).digest, '')
})

testImages("a stored name gives way to a manager's later build or pull, and to rmi on its node", async (t, c) => {
  const atFirst = c.named
  const after = async (named: Images['named']): Promise<string> => {
    c.named = atFirst
    await c.query()
    c.named = { m1: {}, w1: {}, ...named }
    await c.query()
    delete c.named.m2
    return (await c.query()).digest
  }
  t.is(await after({ m1: { digest: OTHER, taggedMs: 4 } }), BUILT)
  t.is(await after({ m1: { digest: OTHER, isPublished: true, arrivedMs: 4 } }), BUILT)
  t.is(await after({ w1: { digest: OTHER, taggedMs: 6 } }), BUILT)
  t.is(await after({ m1: { digest: OTHER, taggedMs: 6 } }), OTHER)
  t.is(await after({ m1: { digest: OTHER, isPublished: true, arrivedMs: 6 } }), OTHER)
  t.is(await after({ m2: {} }), '')
})

testImages("a worker's build stays a fallback after the registry", async (t, c) => {
  c.named = { m1: {}, m2: {}, w1: { digest: BUILT } }
  c.holder = 'm1'
  await c.query()
  delete c.named.w1
  t.like(await c.query(), { digest: BUILT, isPublished: true, isFromRegistry: false })
})

testImages("the names of an older version's services are stored", async (t, c) => {
  const recorder = new TagRecorder({ store: c.store, clock: c.sim.clock, logger: nullLogger, lookUpImage: c.query })
  await createService(c.sim, 'web', { image: `app@${BUILT}` })
  await c.query()
  await c.sim.clock.sleep(10_000)
  t.like(c.store.view().list('imageTag'), [{ digest: BUILT, nodeId: 'm2' }])
  recorder.stop()
})
