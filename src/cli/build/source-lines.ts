import type { RpcDetail } from '#proto/buildkit'
import { markedLines } from '../../common/source-lines.js'

interface SourceLines {
  readonly info?: { readonly filename?: string; readonly data?: string }
  readonly ranges?: readonly {
    readonly start?: { readonly line?: number }
    readonly end?: { readonly line?: number }
  }[]
}

/** The lines that an engine's error refers to. */
export function errorLines(details: readonly RpcDetail[]): string {
  return details
    .filter((d) => d.typeUrl.endsWith('errdefs.Source+json') || d.typeUrl.endsWith('errdefs.Source'))
    .map(({ value }) => {
      try {
        const { info, ranges = [] } = JSON.parse(Buffer.from(value).toString('utf8')) as SourceLines
        const text = Buffer.from(info?.data ?? '', 'base64').toString('utf8')
        const meant = ranges.map((r) => ({ start: r.start?.line ?? 1, end: r.end?.line ?? r.start?.line ?? 1 }))
        return markedLines(info?.filename ?? 'Dockerfile', text, meant)
      } catch {
        return '' // another engine may write it in another form; the message has the reason too
      }
    })
    .join('')
}
