import { writeFileSync } from 'node:fs'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { familiarName, splitTag } from '../image-reference.js'
import { showProgress } from '../progress.js'
import { registryAuthHeader } from '../registry-auth.js'
import { BuildKitClient } from './buildkit-client.js'
import type { BuildFlags } from './flags.js'
import { tagInLayout } from './oci-layout.js'
import { showBuild } from './progress.js'
import { type BuildRequest, readRequest } from './request.js'
import { planOnly, solve, solveSubrequest } from './solve.js'
import { printSubrequest } from './subrequests.js'
import { showWarnings } from './warnings.js'

/** Runs a build with BuildKit's protocol. */
export async function buildWithBuildKit(
  cli: Cli,
  api: Api,
  path: string,
  given: BuildFlags,
  secretVariables?: NodeJS.ProcessEnv,
): Promise<void> {
  const f = { ...given, quiet: given.quiet || ['quiet', 'none'].includes(given.progress ?? '') }
  const engine = await BuildKitClient.open({ ...api.target, host: api.host })
  let request: BuildRequest | null = null
  try {
    request = await readRequest(path, f, {
      engine: api.host,
      stdin: process.stdin,
      hostGateway: () => engine.hostGateway(),
      secretVariables,
    })
    const call = f.check ? 'check' : (f.call ?? 'build')
    const progress = showBuild(
      f.quiet || (call !== 'build' && !f.progress) ? 'quiet' : (f.progress ?? ''),
      process.stderr,
    )
    if (f.dryRun) return await planOnly(engine, request, progress)
    if (call !== 'build')
      return await printSubrequest(cli, call, (id) => solveSubrequest(engine, request!, progress, id))
    const exporterResponse = await solve(engine, request, progress)
    if (!f.quiet) showWarnings(cli, progress.steps.warnings)
    await finishOutputs(cli, api, request, exporterResponse, f.quiet ?? false)
    finish(cli, f, exporterResponse)
    if (!f.quiet) printSummary(cli, f, request, exporterResponse)
  } finally {
    request?.close()
    engine.close()
  }
}

/** Prints the lines that end a classic build, which scripts read. Nothing is added to data on standard output. */
function printSummary(
  cli: Cli,
  f: BuildFlags,
  { offered }: BuildRequest,
  response: Readonly<Record<string, string>>,
): void {
  const id = imageId(response)
  const files = [f.iidfile, f.metadataFile, ...offered.outputs.map((o) => o.file)]
  if (id === '' || files.some((file) => file === '-' || file === '/dev/stdout')) return
  cli.out(`Successfully built ${id.replace('sha256:', '').slice(0, 12)}\n`)
  const names = offered.outputs.flatMap((o) => (o.type === 'moby' && o.attributes.name?.split(',')) || [])
  for (const name of new Set(names)) {
    const { repository, tag } = splitTag(name)
    cli.out(`Successfully tagged ${familiarName(repository)}:${tag || 'latest'}\n`)
  }
}

const imageId = (response: Readonly<Record<string, string>>): string =>
  response['containerimage.config.digest'] ?? response['containerimage.digest'] ?? ''

function finish(cli: Cli, f: BuildFlags, exporterResponse: Readonly<Record<string, string>>): void {
  const id = imageId(exporterResponse)
  if (f.quiet && id) cli.out(`${id}\n`)
  if (f.iidfile && id === '') throw new Exit(1, 'failed to write the image ID file: the build result is not an image')
  if (f.iidfile) writeFileSync(f.iidfile, id, { mode: 0o666 })
  if (f.metadataFile)
    writeFileSync(f.metadataFile, `${JSON.stringify(metadataOf(exporterResponse), null, 2)}\n`, { mode: 0o666 })
}

/** The metadata of a build as an object. Objects in it arrive as JSON in base64. */
export const metadataOf = (exporterResponse: Readonly<Record<string, string>>): Record<string, unknown> =>
  Object.fromEntries(
    Object.entries(exporterResponse).map(([name, value]) => {
      if (!/^[A-Za-z0-9+/]+=*$/.test(value)) return [name, value]
      const text = Buffer.from(value, 'base64').toString('utf8')
      try {
        return [name, text.startsWith('{') ? (JSON.parse(text) as unknown) : value]
      } catch {
        return [name, value]
      }
    }),
  )

/** Runs after the solve: pushes images, and writes the indexes of the OCI layouts that the daemon wrote blobs to. */
export async function finishOutputs(
  cli: Cli,
  api: Api,
  request: BuildRequest,
  exporterResponse: Readonly<Record<string, string>>,
  isQuiet: boolean,
): Promise<void> {
  for (const output of request.offered.outputs) await output.commit?.()
  await push(cli, api, request, isQuiet)
  const cache = exporterResponse['cache.manifest']
  for (const { type, attributes } of request.cacheTo)
    if (type === 'local' && cache) tagInLayout(attributes.dest!, attributes.tag || 'latest', JSON.parse(cache))
  const image = exporterResponse['containerimage.descriptor']
  for (const { layout, attributes } of request.offered.outputs) {
    if (!layout || !image) continue
    const [name = ''] = (attributes.name ?? '').split(',')
    tagInLayout(
      layout,
      (name && splitTag(name).tag) || 'latest',
      JSON.parse(Buffer.from(image, 'base64').toString('utf8')),
    )
  }
}

/** Pushes the images that the engine's exporter left in its store. */
async function push(cli: Cli, api: Api, { offered }: BuildRequest, isQuiet: boolean): Promise<void> {
  const names = offered.outputs.filter((o) => o.isPushed).flatMap((o) => (o.attributes.name ?? '').split(','))
  for (const name of new Set(names)) {
    if (name === '') throw new Exit(1, 'tag is needed when pushing to registry: give one with --tag')
    const { repository, tag } = splitTag(name)
    const stream = await api.stream('POST', `/images/${repository}/push`, {
      query: { tag: tag || 'latest' },
      headers: registryAuthHeader(repository),
    })
    await showProgress({ ...cli, out: cli.err }, stream, { quiet: isQuiet })
  }
}
