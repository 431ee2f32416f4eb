// Follows the redirects of a copy's pages, and requests their scripts and style sheets. Each request goes to the copy's task.
import { ProbeFailure } from '#proto'
import { type DomainCheckResult, type PageAsset, urlOfCheck } from '../../../common/api/rehearsal.js'
import { resolveUrl } from '../../../common/rules/page-assets.js'
import { isRunning } from '../../objects/index.js'
import { type CheckModules, sendCheck } from './domain-checks.js'
import type { PageRequests } from './page-probes.js'
import { ASSETS_GROUP, ownPath } from './probe-rules.js'
import { tasksNamed } from './task-exits.js'

const REDIRECTS_MAX = 5
/** How many assets of one route are requested. */
const ASSETS_MAX = 100
/** How often an asset is requested before it counts as missing, and the pause in ms. Some applications compile them at the first request. */
const ATTEMPTS = 3
const RETRY_MS = 2000

/** Requests a path of the route; null if the node does not answer, or cannot read pages. */
async function read(
  modules: CheckModules,
  { name, check }: PageRequests,
  Path: string,
  signal: AbortSignal,
): Promise<DomainCheckResult | null> {
  signal.throwIfAborted()
  const task = tasksNamed(modules.store.view(), name).find(isRunning)
  return task ? sendCheck(modules, task, { ...check, Path, ReadsPage: true }, signal).catch(() => null) : null
}

/** Whether a response with this status may name another URL. */
export const isRedirect = (status = 0): boolean => status >= 300 && status < 400

/** Returns the response at the end of a page's redirects, or the redirect that leaves the route. Null if the node has not read it. */
export async function readPage(
  modules: CheckModules,
  requests: PageRequests,
  path: string,
  signal: AbortSignal,
): Promise<DomainCheckResult | null> {
  for (let [Path, count] = [path, 0]; ; count++) {
    const result = await read(modules, requests, Path, signal)
    const target = resolveUrl(result?.Page?.Location, urlOfCheck({ ...requests.check, Path }))
    const next = isRedirect(result?.Status) && target && ownPath(target, requests)
    if (!next || count === REDIRECTS_MAX)
      return count > 0 && result?.Failure ? { ...result, Failure: `${result.Failure} after a redirect` } : result
    Path = next
  }
}

/** Returns a failure for each of the pages that lacks a script or a style sheet; null if the node has not read the pages. */
export async function missingAssets(
  modules: CheckModules,
  requests: PageRequests,
  signal: AbortSignal,
): Promise<ProbeFailure[] | null> {
  const { service, route, pages } = requests
  const faultOf = async (path: string, { IsScript }: PageAsset): Promise<string> => {
    for (let attempt = 1; ; attempt++) {
      const { Status, Page } = (await read(modules, requests, path, signal)) ?? {}
      const fault = Status === 404 ? 'status 404' : IsScript && Status === 200 && Page?.IsHTML ? 'HTML' : ''
      if (fault === '') return ''
      if (attempt === ATTEMPTS) return `its ${IsScript ? 'script' : 'style sheet'} ${path} is answered with ${fault}`
      await modules.clock.sleep(RETRY_MS, signal)
    }
  }
  const faults = new Map<string, string>()
  const failures: ProbeFailure[] = []
  for (const page of pages) {
    const result = await readPage(modules, requests, page.path, signal)
    if (!result) return null
    for (const asset of result.Page?.Assets ?? []) {
      const path = ownPath(new URL(asset.URL), requests)
      if (path && !faults.has(path) && faults.size < ASSETS_MAX) faults.set(path, await faultOf(path, asset))
      const message = faults.get(path)
      if (!message) continue
      failures.push(ProbeFailure.create({ service, route, path: page.path, group: ASSETS_GROUP, status: 200, message }))
      break
    }
  }
  return failures
}
