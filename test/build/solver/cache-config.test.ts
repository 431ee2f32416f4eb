import test from 'ava'
import { type CachedStep, cacheConfig, readCacheConfig } from '../../../src/build/solver/export/cache-config.js'

const digest = (letter: string): string => `sha256:${letter.repeat(64)}`

test('a cache is read as it was written, in the form that BuildKit has for its own', (t) => {
  const step: CachedStep = {
    definition: 'd'.repeat(64),
    blob: { mediaType: 'application/vnd.oci.image.layer.v1.tar+gzip', digest: digest('b'), size: 12 },
    diffId: digest('c'),
    below: digest('e'),
    createdMs: 1_700_000_000_123,
    name: 'RUN make',
  }
  const alone = { ...step, definition: 'f'.repeat(64), below: null, name: 'COPY --link a /' }
  const config = cacheConfig([step, alone])
  t.like(config.records![1], { digest: digest('f'), layers: [{ layer: 1 }] })
  t.is(config.layers![0]!.parent, -1)
  const read = readCacheConfig(Buffer.from(JSON.stringify(config)))
  t.deepEqual([...read!.values()], [step, alone])
})

test('caches of other builders, and what is none, are distinguished from ours', (t) => {
  const foreign = {
    layers: [{ blob: digest('b'), parent: -1 }],
    records: [{ layers: [{ layer: 0, createdAt: '2024-01-01T00:00:00Z' }], digest: digest('a') }],
  }
  for (const text of [JSON.stringify(foreign), 'null', '{"shoal.build.cache":{"version":2}}', 'no JSON'])
    t.is(readCacheConfig(Buffer.from(text)), null, text)
})
