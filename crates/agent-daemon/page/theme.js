// The theme: light, dark, or the system's. A classic script in the head, because a module would run
// after the first paint.
(() => {
  const KEY = 'mingle-theme';
  const CHOICES = ['auto', 'light', 'dark'];

  /** Returns the reader's choice. Follows the system if the browser forbids storage. */
  function stored() {
    try {
      const choice = localStorage.getItem(KEY);
      return CHOICES.includes(choice) ? choice : 'auto';
    } catch {
      return 'auto';
    }
  }

  function store(choice) {
    try {
      localStorage.setItem(KEY, choice);
    } catch {
      // Without storage the choice lasts until the page is closed.
    }
  }

  function show(choice) {
    document.documentElement.dataset.theme = choice;
    const button = document.getElementById('theme');
    if (button) button.textContent = `Theme: ${choice}`;
  }

  show(stored());
  document.addEventListener('DOMContentLoaded', () => {
    show(stored());
    document.getElementById('theme').addEventListener('click', () => {
      const next = CHOICES[(CHOICES.indexOf(document.documentElement.dataset.theme) + 1) % CHOICES.length];
      store(next);
      show(next);
    });
  });
})();
