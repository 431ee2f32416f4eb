// A build by BuildKit's protocol from this very process: the same few calls for every engine. What it takes is the engine's own part.
import { BuildKitClient } from '../../build/src/cli/build/buildkit-client.js'
import { showBuild } from '../../build/src/cli/build/progress.js'
import { readRequest } from '../../build/src/cli/build/request.js'
import { solve } from '../../build/src/cli/build/solve.js'

/** Milliseconds from the first connection to the result. */
export async function timedBuild(host, context, buildArg) {
  const begun = performance.now()
  const engine = await BuildKitClient.open({ host: `unix://${host.socket}`, tls: null })
  const flags = { rm: true, cache: true, network: 'default', tag: ['made'], buildArg }
  const place = { engine: '', stdin: process.stdin, hostGateway: async () => '' }
  const request = await readRequest(context, flags, place)
  try {
    const told = await solve(engine, request, showBuild('quiet', process.stderr))
    if (!told['containerimage.digest']) throw new Error('the engine made no image')
    return performance.now() - begun
  } finally {
    request.close()
    engine.close()
  }
}
