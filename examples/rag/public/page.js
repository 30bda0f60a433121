/** The page of the example application. File names and passages reach the DOM only as text. */
const POLL_MS = 1_000
const FILE_MIB_MAX = 5
const UPLOAD_ATTEMPTS = 300
const SAMPLES = ['equipment.md', 'expenses.md', 'time-off.md', 'travel.md']

const find = (selector) => document.querySelector(selector)
const pause = () => new Promise((resolve) => setTimeout(resolve, POLL_MS))
const pathOf = (name) => `/api/documents/${encodeURIComponent(name)}`
const report = (message) => find('#errors').append(`${message}\n`)

/** A request that the server has refused, so that a retry cannot help. */
class Refusal extends Error {}

async function call(path, options) {
  const response = await fetch(path, options)
  if (response.status === 401 && !find('main').hidden) location.reload()
  if (response.ok) return response.json()
  // The error page of a reverse proxy is not JSON.
  const body = await response.json().catch(() => null)
  const message = body?.message ?? `The request failed with status ${response.status}.`
  throw response.status < 500 ? new Refusal(message) : new Error(message)
}

function on(element, type, handle) {
  element.addEventListener(type, (event) => {
    event.preventDefault()
    find('#errors').replaceChildren()
    handle(event).catch((error) => report(error.message))
  })
}

async function changeSession(action, fields) {
  const headers = { 'content-type': 'application/json' }
  await call(`/api/auth/${action}`, { method: 'POST', headers, body: JSON.stringify(fields) })
  location.reload()
}

/** An upload replaces the document of the same name, so it is safe to repeat. */
async function upload(file) {
  // The server may close the connection of a larger upload, which would look like an outage.
  if (file.size > FILE_MIB_MAX * 2 ** 20) throw new Refusal(`The file is larger than ${FILE_MIB_MAX} MiB.`)
  const body = await file.arrayBuffer()
  for (let attempt = 1; ; attempt++) {
    try {
      return await call(pathOf(file.name), { method: 'PUT', body })
    } catch (error) {
      if (error instanceof Refusal || attempt === UPLOAD_ATTEMPTS) throw error
      await pause()
    }
  }
}

async function uploadAll(files) {
  for (const [at, file] of files.entries()) {
    find('#uploading').textContent = `Uploading ${file.name} (${at + 1} of ${files.length})…`
    await upload(file).catch((error) => report(`${file.name}: ${error.message}`))
  }
  find('#uploading').textContent = ''
}

async function fetchSample(name) {
  const response = await fetch(`samples/${name}`)
  if (!response.ok) throw new Error(`${name}: the download failed with status ${response.status}.`)
  return new File([await response.blob()], name)
}

function renderSpan({ text, isMatch }) {
  return isMatch ? Object.assign(document.createElement('mark'), { textContent: text }) : new Text(text)
}

function createCard(template, name) {
  const card = find(template).content.firstElementChild.cloneNode(true)
  Object.assign(card.querySelector('a'), { href: pathOf(name), textContent: name })
  return card
}

/** Updates the cards in place, so that they keep the keyboard focus. */
async function showDocuments() {
  const [list, documents] = [find('#documents'), await call('/api/documents')]
  // Only a user without documents is offered the samples, because an upload replaces a document of the same name.
  find('#empty').hidden = documents.length > 0
  find('#suggestions').hidden = !SAMPLES.every((sample) => documents.some(({ name }) => name === sample))
  const ids = new Set(documents.map(({ id }) => id))
  for (const card of list.querySelectorAll('li')) if (!ids.has(card.id)) card.remove()
  for (const [at, { id, name, words, status, chunks, embedded }] of documents.entries()) {
    let card = document.getElementById(id)
    if (card === null) {
      card = list.insertBefore(Object.assign(createCard('#document', name), { id }), list.children.item(at))
      on(card.querySelector('button'), 'click', async () => {
        await call(pathOf(name), { method: 'DELETE' })
        find('#results').replaceChildren()
        card.remove()
      })
    }
    Object.assign(card.querySelector('progress'), {
      max: chunks,
      value: embedded,
      hidden: status !== 'embedding',
    })
    const labels = {
      embedding: `Embedded ${embedded} of ${chunks}`,
      ready: words ? `Ready · ${words.toLocaleString('en')} ${words === 1 ? 'word' : 'words'}` : 'Ready',
      failed: 'Failed; upload it again',
    }
    card.querySelector('small').textContent = labels[status]
  }
}

on(find('#account'), 'submit', ({ target, submitter }) => {
  const fields = Object.fromEntries(new FormData(target))
  return changeSession(`${submitter.value}/email`, { ...fields, name: fields.email })
})
on(find('#sign-out'), 'click', () => changeSession('sign-out', {}))

on(find('#files'), 'change', async ({ target }) => {
  const files = Array.from(target.files)
  target.value = ''
  await uploadAll(files)
})
on(find('#add-samples'), 'click', async () => uploadAll(await Promise.all(SAMPLES.map(fetchSample))))

for (const suggestion of find('#suggestions').children)
  on(suggestion, 'click', async () => {
    if (find('#search button').disabled) return
    find('#search input').value = suggestion.textContent
    find('#search').requestSubmit()
  })

on(find('#search'), 'submit', async ({ target }) => {
  const [results, button] = [find('#results'), target.querySelector('button')]
  button.disabled = true
  results.textContent = 'Searching…'
  const passages = await call(`/api/search?${new URLSearchParams(new FormData(target))}`).finally(() => {
    button.disabled = false
    results.replaceChildren()
  })
  results.textContent = passages.length === 0 ? 'No passages found.' : 'The closest passages, best first:'
  for (const { name, spans } of passages)
    results
      .appendChild(createCard('#passage', name))
      .querySelector('p')
      .append(...spans.map(renderSpan))
})

const session = await call('/api/auth/get-session').catch((error) => report(error.message))
find(session ? 'main' : '#account').hidden = false
if (session) {
  find('#email').textContent = session.user.email
  find('#sign-out').hidden = false
  for (; ; await pause()) {
    const [{ status }] = await Promise.allSettled([showDocuments()])
    find('#connection').hidden = status === 'fulfilled'
  }
}
