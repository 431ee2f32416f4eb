import type { CacheOption } from '#proto/buildkit'
import type { CacheFormat, CacheSource, Solved } from '../../build/index.js'
import { invalid, ShoalError, unimplemented } from '../../common/index.js'
import { type Digest, parseReference } from '../../runtime/index.js'
import type { ExportDeps, ExporterResponse } from './exports.js'
import { booleanAttribute, compressionOptions } from './image-options.js'

/**
 * The format that `--cache-to` asks for; null if the cache goes into the image (`inline`).
 *
 * @throws unimplemented `cacheType`, invalid `badCache`
 */
export function cacheFormat({ type, attributes }: CacheOption): CacheFormat | null {
  if (type === 'inline') return null
  if (type !== 'registry' && type !== 'local')
    throw unimplemented('cacheType', `--cache-to type=${type} is not supported: use registry, local or inline`)
  const requiredAttribute = type === 'registry' ? 'ref' : 'dest'
  if (!attributes[requiredAttribute]) throw invalid('badCache', `--cache-to type=${type} needs ${requiredAttribute}=`)
  const mode = attributes.mode || 'min'
  if (mode !== 'min' && mode !== 'max')
    throw invalid('badCache', `invalid mode "${mode}" of --cache-to: use min or max`)
  const hasOciTypes = booleanAttribute(attributes, 'oci-mediatypes', true)
  const isManifest = booleanAttribute(attributes, 'image-manifest', hasOciTypes)
  if (isManifest && !hasOciTypes)
    throw invalid('badCache', 'image-manifest=true requires OCI media types: remove oci-mediatypes=false')
  return { ...compressionOptions(attributes), isMax: mode === 'max', hasOciTypes, isManifest }
}

/** Exports a build's cache. With `ignore-error=true` a failure does not fail the build. */
export async function exportCache(
  results: readonly Solved[],
  option: CacheOption,
  o: ExportDeps,
): Promise<ExporterResponse> {
  const format = cacheFormat(option)
  if (!format) return {}
  const { type, attributes } = option
  const name = `exporting cache to ${type === 'registry' ? 'registry' : 'client directory'}`
  const { outputs } = o.solver
  return o.steps.run(name, async (step): Promise<ExporterResponse> => {
    const onStatus = (text: string, isDone: boolean): void => step.status(text, 0, isDone)
    const cache = await outputs.writeCache(results, { format, onStatus, signal: o.signal })
    if (!cache) return {}
    const { mediaType, digest, size } = cache.top
    try {
      if (type === 'registry') {
        const auth = await o.client.credentials(parseReference(attributes.ref!).domain)
        await outputs.pushCache(attributes.ref!, cache, { auth, signal: o.signal })
        return {}
      }
      const store = o.client.contentStore(`local:${attributes.dest}`)
      for (const part of cache.parts)
        await store.write(part, async function* () {
          await cache.fetch(part)
          yield* outputs.read(part)
        })
      // The client writes the directory's index from this.
      return { 'cache.manifest': JSON.stringify({ mediaType, digest, size }) }
    } catch (caught) {
      o.signal.throwIfAborted()
      if (!booleanAttribute(attributes, 'ignore-error', false)) throw caught
      step.warn(`the cache was not exported: ${ShoalError.from(caught).message}`)
      return {}
    } finally {
      await cache.release()
    }
  })
}

/** The sources that `--cache-from` names. Types that cannot be read are passed to `onOther`. */
export function cacheSources(options: readonly CacheOption[], onOther: (type: string) => void): CacheSource[] {
  const found = new Map<string, CacheSource>()
  for (const { type, attributes } of options) {
    const { ref, src, digest } = attributes
    if (type === 'registry' && ref) found.set(ref, { type, from: ref })
    else if (type === 'local' && src && digest)
      found.set(`${src}@${digest}`, { type, from: src, digest: digest as Digest })
    else onOther(type)
  }
  return [...found.values()]
}
