// The client's half of BuildKit's protocol in this very process, as `shoal build` has it. No program has to start, which takes longer than a small build.
import { Control } from '#proto/buildkit'
import { BuildKitClient } from '../../../src/cli/build/buildkit-client.js'
import { showBuild } from '../../../src/cli/build/progress.js'
import { readRequest } from '../../../src/cli/build/request.js'
import { solve } from '../../../src/cli/build/solve.js'
import type { BuildStep } from '../../../src/cli/build/steps.js'
import type { LabHost } from '../support.js'

async function withEngine<T>(host: LabHost, use: (engine: BuildKitClient) => Promise<T>): Promise<T> {
  const engine = await BuildKitClient.open({ host: `unix://${host.socket}`, tls: null })
  try {
    return await use(engine)
  } finally {
    engine.close()
  }
}

/** Builds, and returns the steps. */
export const buildHere = (
  host: LabHost,
  context: string,
  flags: Pick<Parameters<typeof readRequest>[1], 'tag' | 'buildArg'>,
): Promise<readonly BuildStep[]> =>
  withEngine(host, async (engine) => {
    const place = { engine: '', stdin: process.stdin, hostGateway: async () => '' }
    const request = await readRequest(context, { rm: true, cache: true, network: 'default', ...flags }, place)
    try {
      const shown = showBuild('quiet', process.stderr)
      await solve(engine, request, shown)
      return [...shown.steps.all.values()]
    } finally {
      request.close()
    }
  })

/** The ids that `docker buildx du` lists. */
export const cacheIds = (host: LabHost): Promise<readonly string[]> =>
  withEngine(host, async ({ connection }) => {
    const { records } = await connection.ask(Control.DiskUsage, { filter: [] }, new AbortController().signal)
    return records.map((r) => r.id)
  })
