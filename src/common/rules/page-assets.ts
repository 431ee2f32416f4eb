// Finds the scripts and style sheets that a page loads (docs/reference/rehearsals.md, "What is verified"). Pure.

/** A script or a style sheet that a page loads. */
export interface PageAsset {
  readonly URL: string
  readonly IsScript: boolean
}

/** The service label that turns off a rehearsal's requests for scripts and style sheets. */
export const ASSETS_LABEL = 'shoal.rehearsal.assets'
/** The maximum number of assets of a page, and the maximum length of a URL. */
const ASSETS_MAX = 100
const URL_LENGTH_MAX = 2000

/** Matches the beginning of a comment, or of an element that loads an asset or whose content a browser does not load. */
const ELEMENT = /<!--|<(script|link|base|style|template|noscript|textarea)(?=[\s/>])/gi
/** Matches one attribute at the position. */
const ATTRIBUTE = /[\s/]*([^\s/>=]+)(?:\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s>]*)))?/y

/** Returns the absolute URLs of a page's scripts and style sheets. `pageUrl` is the page's own. */
export function pageAssets(html: string, pageUrl: string): PageAsset[] {
  const assets: PageAsset[] = []
  let base: string | undefined
  for (const { tag, attributes } of elementsOf(html)) {
    const resolved = (name: string): string | undefined => resolveUrl(attributes.get(name), base ?? pageUrl)?.href
    if (tag === 'base') base ??= resolved('href')
    const relations = tag === 'link' ? (attributes.get('rel') ?? '').toLowerCase().split(/\s+/) : []
    const isRun = tag === 'script' && /^(module|.*(java|ecma)script.*)?$/i.test(attributes.get('type') ?? '')
    const isLinked = relations.includes('stylesheet') || relations.includes('modulepreload')
    const URL = isRun ? resolved('src') : isLinked ? resolved('href') : undefined
    if (URL && assets.push({ URL, IsScript: !relations.includes('stylesheet') }) === ASSETS_MAX) break
  }
  return assets
}

/** Resolves a reference as a browser does; null unless the result is a URL of HTTP or HTTPS. */
export function resolveUrl(reference: string | undefined, base: string): URL | null {
  if (!reference?.trim() || reference.length > URL_LENGTH_MAX || !URL.canParse(reference, base)) return null
  const url = new URL(reference, base)
  return /^https?:$/.test(url.protocol) ? url : null
}

/** Lists the elements of `ELEMENT`. It reads each character once, whatever the page is. */
function* elementsOf(html: string): Iterable<{ tag: string; attributes: Map<string, string> }> {
  const matchAt = (pattern: RegExp, index: number): RegExpExecArray | null => {
    pattern.lastIndex = index
    return pattern.exec(html)
  }
  for (let index = 0, start = matchAt(ELEMENT, 0); start; start = matchAt(ELEMENT, index)) {
    const tag = start[1]?.toLowerCase() ?? ''
    const attributes = new Map<string, string>()
    index = start.index + start[0].length
    for (let found = tag && matchAt(ATTRIBUTE, index); found; found = matchAt(ATTRIBUTE, index)) {
      attributes.set(found[1]!.toLowerCase(), unescaped(found[2] ?? found[3] ?? found[4] ?? ''))
      index += found[0].length
    }
    // The page may have been cut off in the middle of a URL.
    if (!html.includes('>', index)) return
    yield { tag, attributes }
    if (tag !== 'link' && tag !== 'base')
      index = matchAt(new RegExp(tag ? `</${tag}` : '-->', 'gi'), index)?.index ?? html.length
  }
}

/** Replaces the character references that templates write into URLs. */
const unescaped = (text: string): string =>
  text.replace(/&(?:amp|#(\d{1,3}|x[\da-f]{1,2}));/gi, (_, code?: string) =>
    code ? String.fromCharCode(Number(`0${code}`)) : '&',
  )
