import test from 'ava'
import { Network, NetworkSpec } from '#proto'
import type { ApiModules } from '../../src/api/contract.js'
import { ensureNetworks, withNetworks } from '../../src/api/swarm-networks.js'
import { invalid, notFound } from '../../src/common/index.js'

/** A cluster whose network gets its addresses after so many looks. */
function cluster(looksUntilAllocated: number): {
  readonly m: ApiModules
  readonly counts: { looks: number; slept: number; isHere: boolean; isUnsure: boolean }
} {
  const counts = { looks: 0, slept: 0, isHere: false, isUnsure: false }
  const network = Network.create({ id: 'n1', spec: NetworkSpec.create({ attachable: true }) })
  const m = {
    clock: {
      async sleep(ms: number) {
        counts.slept += ms
      },
    },
    cluster: {
      attachments: () => ({
        client: {
          async network(name: string) {
            counts.looks++
            return name === 'nowhere' ? null : network
          },
        },
      }),
    },
    engine: {
      networks: {
        findNetwork: (name: string) => {
          if (!counts.isHere || name === 'nowhere') throw notFound('noSuchNetwork', 'not here yet')
          return { name, scope: 'swarm', attachable: true, isUnsure: counts.isUnsure }
        },
        async ensureSwarmNetwork() {
          if (counts.looks < looksUntilAllocated)
            throw invalid(counts.looks % 2 ? 'noSubnet' : 'noVni', 'not allocated')
          counts.isHere = true
        },
      },
    },
  }
  return { m: m as unknown as ApiModules, counts }
}

test('a network of the cluster that was just created is waited for until it has addresses', async (t) => {
  const { m, counts } = cluster(3)
  await ensureNetworks(m, ['front'])
  t.is(counts.looks, 3)
})

test('one that never gets addresses is an error after 20 s', async (t) => {
  const { m, counts } = cluster(Number.POSITIVE_INFINITY)
  t.like(await t.throwsAsync(ensureNetworks(m, ['front'])), { code: 'noVni' })
  t.true(counts.slept >= 19_000 && counts.slept <= 20_000)
})

test('managers are asked for a network that this host knows only if it may be gone', async (t) => {
  const { m, counts } = cluster(1)
  counts.isHere = true
  await ensureNetworks(m, ['front'])
  t.is(counts.looks, 0)
  counts.isUnsure = true
  await ensureNetworks(m, ['front'])
  t.is(counts.looks, 1)
})

test('a network that this host forgot between the look for it and its use is admitted again', async (t) => {
  const { m, counts } = cluster(1)
  let uses = 0
  const use = async (): Promise<string> => {
    if (++uses > 1) return 'started'
    counts.isHere = false
    throw notFound('noSuchNetwork', 'network front not found')
  }
  t.is(await withNetworks(m, ['front'], use), 'started')
  t.is(counts.looks, 2)
  await t.throwsAsync(
    withNetworks(m, ['front'], async () => {
      uses++
      throw notFound('noSuchImage', 'no image')
    }),
    { message: 'no image' },
  )
  t.is(uses, 3, 'what fails for another reason is not tried again')
  const gone = withNetworks(m, ['nowhere'], async () => {
    uses++
    throw notFound('noSuchNetwork', 'network nowhere not found')
  })
  await t.throwsAsync(gone, { message: 'network nowhere not found' })
  t.is(uses, 4, 'nor what nobody has')
})
