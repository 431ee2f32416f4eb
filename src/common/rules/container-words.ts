/** Returns the words of a container's arguments and of its variables' values, in lower case. Any may be the name of a service. */
export const containerWords = (env: readonly string[], args: readonly string[]): string[] =>
  [...env.map((variable) => variable.slice(variable.indexOf('=') + 1)), ...args].flatMap(
    (text) => text.toLowerCase().match(/[\w-]+/g) ?? [],
  )
