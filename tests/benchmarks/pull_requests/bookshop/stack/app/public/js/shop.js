document.querySelectorAll("[data-book]").forEach((button) => {
  button.addEventListener("click", async () => {
    const body = JSON.stringify({ book_id: Number(button.dataset.book), quantity: 1 });
    const response = await fetch("/api/cart", { method: "POST", headers: { "Content-Type": "application/json" }, body });
    location.href = response.ok ? "/cart" : "/login";
  });
});
