// Requests a page from a task, follows its redirects, and requests its scripts and style sheets.
import { ProbeFailure, type Task } from '#proto'
import {
  type DomainCheckJson,
  type DomainCheckResult,
  type PageAsset,
  urlOfCheck,
} from '../../../common/api/rehearsal.js'
import { resolveUrl } from '../../../common/rules/page-assets.js'
import { type CheckModules, sendCheck } from './domain-checks.js'
import { ASSETS_GROUP, isRedirect, ownPath, type Page } from './probe-rules.js'

const REDIRECTS_MAX = 5
/** How many assets of one route are requested, and how many of them at once. */
const ASSETS_MAX = 100
const ASSETS_AT_ONCE = 6
/** How often an asset is requested before it counts as missing, and the pause in ms. Some applications compile them at the first request. */
const ATTEMPTS = 3
const RETRY_MS = 2000

/** The pages of one route. */
export interface PageRequests {
  /** The name of the route's service in production. */
  readonly service: string
  /** Returns the task that gets the next request. */
  readonly task: () => Task | undefined
  /** The domain with the route's path. */
  readonly route: string
  /** The first one shows whether the application is still starting. */
  readonly pages: readonly Page[]
  readonly check: DomainCheckJson
  /** All routes of the cluster, and those that the deploy adds. A redirect to another route is not followed. */
  readonly allRoutes: readonly string[]
}

/** Requests a path of the route; null if the node does not answer. */
async function read(
  modules: CheckModules,
  requests: PageRequests,
  Path: string,
  signal: AbortSignal,
): Promise<DomainCheckResult | null> {
  const task = requests.task()
  if (!task) return { Failure: 'no running task', IsClosed: true }
  return sendCheck(modules, task, { ...requests.check, Path, ReadsPage: true }, signal).catch(() => null)
}

/** Returns the response at the end of a page's redirects, or the redirect that leaves the route. Null if the node has not answered. */
export async function requestPage(
  modules: CheckModules,
  requests: PageRequests,
  path: string,
  signal: AbortSignal,
): Promise<DomainCheckResult | null> {
  for (let Path = path, count = 0; ; count++) {
    const result = await read(modules, requests, Path, signal)
    const url = new URL(urlOfCheck({ ...requests.check, Path }))
    const target = resolveUrl(result?.Page?.Location, url.href)
    const next = isRedirect(result?.Status) && target && ownPath(target, requests)
    if (!next)
      return count > 0 && result?.Failure ? { ...result, Failure: `${result.Failure} after a redirect` } : result
    // A browser would follow a redirect to the other scheme, and the task would then get other headers.
    if (count === REDIRECTS_MAX)
      return target.protocol === url.protocol ? { ...result!, Failure: 'endless redirects' } : result
    Path = next
  }
}

export interface AssetOptions {
  /** The responses for the pages that have been requested just now, by path. */
  readonly responses?: ReadonlyMap<string, DomainCheckResult>
  readonly attempts?: number
  readonly signal: AbortSignal
}

/** Returns a failure for each of the pages that lacks a script or a style sheet; null if the node has not read the pages. */
export async function missingAssets(
  modules: CheckModules,
  requests: PageRequests,
  { responses, attempts = ATTEMPTS, signal }: AssetOptions,
): Promise<ProbeFailure[] | null> {
  const { service, route, pages } = requests
  const errorOf = async (path: string, { IsScript }: PageAsset): Promise<string> => {
    for (let attempt = 1; ; attempt++) {
      const { Status, Page } = (await read(modules, requests, path, signal)) ?? {}
      const answer = Status === 404 ? 'status 404' : IsScript && Status === 200 && Page?.IsHTML ? 'HTML' : ''
      if (answer === '') return ''
      if (attempt === attempts) return `its ${IsScript ? 'script' : 'style sheet'} ${path} is answered with ${answer}`
      await modules.clock.sleep(RETRY_MS, signal)
    }
  }
  const errors = new Map<string, Promise<string>>()
  const errorOfAsset = async (asset: PageAsset): Promise<string> => {
    const path = ownPath(new URL(asset.URL), requests)
    if (path && !errors.has(path) && errors.size < ASSETS_MAX) errors.set(path, errorOf(path, asset))
    return errors.get(path) ?? ''
  }
  const failures: ProbeFailure[] = []
  for (const { path } of pages) {
    const result = responses?.get(path) ?? (await requestPage(modules, requests, path, signal))
    signal.throwIfAborted()
    if (!result) return null
    const assets = [...(result.Page?.Assets ?? [])]
    let message: string | undefined
    while (assets.length > 0 && !message)
      message = (await Promise.all(assets.splice(0, ASSETS_AT_ONCE).map(errorOfAsset))).find(Boolean)
    if (message) failures.push(ProbeFailure.create({ service, route, path, group: ASSETS_GROUP, status: 200, message }))
  }
  signal.throwIfAborted()
  return failures
}
