import test from 'ava'
import { buildMissingImages } from '../../../src/cli/stack/build.js'
import { ImageResolver } from '../../../src/cli/stack/images.js'
import { ApiError } from '../../../src/common/api/engine-client.js'
import { STACK } from '../../../src/compose/stack/index.js'

/** Whether a deploy builds the image `app:1`, which no node has, on the manager `host`. */
async function builds(host: string, deployedImage: string, build = false): Promise<boolean> {
  const api = { host, target: { host: 'ssh://first' }, get: () => Promise.reject(new ApiError('No such image', 404)) }
  const started = new Error('a build has started')
  const context = {
    get cli() {
      throw started
    },
  }
  const project = { services: { web: { image: 'app:1', build: { context: '.' } } }, disabled: {} }
  const images = new ImageResolver(api as never, 'always', () => {})
  await images.resolveDigest('app:1')
  const deployed = [{ Spec: { Labels: { [STACK.image]: deployedImage } } }]
  try {
    await buildMissingImages(
      context as never,
      api as never,
      project as never,
      deployed as never,
      images,
      { build },
      null as never,
    )
    return false
  } catch (e) {
    if (e !== started) throw e
    return true
  }
}

test('after a failover, the image of a deployed service is built only on request', async (t) => {
  t.false(await builds('ssh://second', 'app:1'))
  t.true(await builds('ssh://second', 'app:1', true))
  t.true(await builds('ssh://second', 'app:0'))
  t.true(await builds('ssh://first', 'app:1'))
})
