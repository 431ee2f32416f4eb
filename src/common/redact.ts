/** The placeholder for a secret, as in dockerd's messages. */
const REDACTED = 'xxxxx'

/** One character of a word, or an escape sequence, so that the patterns keep a line of JSON valid. */
const CHARACTER = String.raw`(?:[^\s"\\]|\\.)`

const RULES: readonly (readonly [RegExp, string])[] = [
  // URL://USER:PASSWORD@, up to the last "@", since people do not escape one in a password. Not HOST:PORT/PATH@ or
  // NAME:TAG@DIGEST.
  [
    new RegExp(String.raw`://[^\s"\\/:[]{0,256}:(?!\d+(?:[/?#]|,\w+://)|/)${CHARACTER}{0,1024}@(?!sha\d+:)`, 'g'),
    `://${REDACTED}:${REDACTED}@`,
  ],
  // https://TOKEN@, as Git hosts take it.
  [/(https?:\/\/)[^\s"\\/:@[]{1,1024}@/gi, `$1${REDACTED}@`],
  // Mount options, query parameters and environment variables, but not a reference to a variable.
  [/((?:password2?|passwd|\bpass|[?&_]token)=)[^\s"'\\,&$][^\s"\\,&]*/gi, `$1${REDACTED}`],
  [/((?:password|token)": ?")(?:[^"\\]|\\.){1,4096}"/gi, `$1${REDACTED}"`],
  // JSON.parse quotes the text around a syntax error.
  [/, (?:\.\.\.)?".{1,64}"(?:\.\.\.)? is not valid JSON/gs, ': the text is not valid JSON'],
]

/**
 * Hides passwords and tokens in a message. Errors, log lines and the commands' final messages all pass through it, so
 * code may quote a URL or an option that a user gave.
 */
export const redactSecrets = (text: string): string =>
  RULES.reduce((result, [pattern, replacement]) => result.replace(pattern, replacement), text)

/** The query of a URL or of a path: up to the closing quote, or else up to the punctuation at the end of the word. */
const QUERIES = [/("[^\s"?]*\/[^\s"?/]*)\?(?:[^"\\\n]|\\.)+(?=")/g, /(\/[^\s"?/]*)\?[^\s"]*[^\s"'`.,:;)]/g]

/** Hides the queries of the URLs and paths in a text. Any parameter can be a key, whatever its name. */
export const redactQueries = (text: string): string =>
  text.includes('?') ? QUERIES.reduce((result, pattern) => result.replace(pattern, '$1?...'), text) : text

/** Hides passwords, tokens and queries in a message that is shown to others than its author. */
export const redactMessage = (text: string): string => redactSecrets(redactQueries(text))

/** Hides the logins and queries of the URLs in a text, and leaves the rest as it is. For the records of builds. */
export const withoutUrlCredentials = (text: string): string =>
  text.replace(/:\/\/[^\s"']+/g, (url) => url.replace(/^:\/\/[^/]*@/, `://${REDACTED}@`).replace(/\?[^#]+/, '?...'))

/** Values that would also be found in a message's own words: short ones, and words such as "volume" or "default". */
export const COMMON_VALUE = /^(.{0,5}|[A-Za-z][a-z]{5,6})$/s
/** The names of options whose values are removed at any length. */
export const CREDENTIAL_NAME = /pass|pw|secret|token|key|auth|cred/i

/**
 * Replaces the values of a driver's options in its message with their names, as "<password>". That includes the values
 * inside a list such as "user=a,password=b", and those that the driver has quoted for JSON or a URL.
 */
export function redactOptionValues(text: string, options: Readonly<Record<string, string>>): string {
  const listed = Object.values(options).flatMap((value) =>
    [...value.matchAll(/(?:^|,)([\w.-]+)=((?:,,|[^,])+)/g)].map(([, name, inner]) => [name!, inner!] as const),
  )
  const names = new Map<string, string>()
  for (const [name, value] of [...Object.entries(options), ...listed]) {
    if (value === '' || (COMMON_VALUE.test(value) && !CREDENTIAL_NAME.test(name))) continue
    const inUrl = encodeURIComponent(value.replace(/\p{Surrogate}/gu, '\ufffd'))
    for (const form of [value, value.replaceAll(',,', ','), JSON.stringify(value).slice(1, -1), inUrl])
      names.set(form, name)
  }
  return [...names]
    .sort(([a], [b]) => b.length - a.length)
    .reduce((rest, [form, name]) => rest.replaceAll(form, () => `<${name}>`), text)
}
