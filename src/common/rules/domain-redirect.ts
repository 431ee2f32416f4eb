// The syntax of a redirect to a URL in the label shoal.domain.redirect (docs/reference/gateway.md, "Redirects"). Pure.
import { REDIRECT_LABEL } from './domain-labels.js'
import { badLabel, parseName, parsePath, quoted } from './domain-route.js'

const URL_LENGTH_MAX = 2_000

/** A route that redirects to a URL. */
export interface UrlRedirect {
  readonly name: string
  /** "" for the whole domain. */
  readonly path: string
  /** Absolute, and in printable ASCII. */
  readonly url: string
}

/** Parses NAME[/PATH]=URL. @throws invalid `badLabel` */
export function parseUrlRedirect(entry: string): UrlRedirect {
  const [, givenName, givenPath = '', target = ''] = /^([^/:=]+)(\/[^:=]*)?=(.*)$/s.exec(entry) ?? []
  if (!givenName)
    throw badLabel(
      REDIRECT_LABEL,
      `${quoted(entry)} is not NAME[/PATH]=URL: begin with the domain, without scheme and port, as in example.com/old=https://example.com/new`,
    )
  const name = parseName(REDIRECT_LABEL, givenName)
  const path = parsePath(REDIRECT_LABEL, givenPath)
  const url = /^https?:\/\/[^/]\P{Cc}*$/iu.test(target) ? URL.parse(target) : null
  if (!url || url.href.length > URL_LENGTH_MAX)
    throw badLabel(
      REDIRECT_LABEL,
      `${quoted(target)} is not a URL of up to ${URL_LENGTH_MAX} characters: give one such as https://${name.replace('*.', '')}/new, with %2C for a comma`,
    )
  if (url.username || url.password)
    throw badLabel(
      REDIRECT_LABEL,
      `the URL for ${name}${path} has a user or password, which visitors would see: remove it`,
    )
  if (url.host === name && url.pathname.replace(/\/$/, '') === path)
    throw badLabel(REDIRECT_LABEL, `${name}${path} would redirect to itself: give another URL`)
  return { name, path, url: url.href }
}
