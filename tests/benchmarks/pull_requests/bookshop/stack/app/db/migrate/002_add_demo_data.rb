class AddDemoData < ActiveRecord::Migration[6.1]
  def up
    users = (1..50).map do |n|
      email = "reader#{n}@example.com"
      "('#{email}', 'Reader #{n}', '#{User.digest("demo", email)}')"
    end
    execute "INSERT INTO users (email, name, password_digest) VALUES #{users.join(", ")}"
    execute <<~SQL
      INSERT INTO books (title, author, description, price_cents)
        SELECT 'The ' || (ARRAY['River', 'Winter', 'Garden', 'Night', 'Island'])[n % 5 + 1] || ', part ' || n,
          'Author ' || n % 12, CASE WHEN n % 4 > 0 THEN 'A novel.' END, 799 + 25 * n
        FROM generate_series(1, 60) n;
      INSERT INTO reviews (book_id, user_id, stars, body, created_at, updated_at)
        SELECT n % 60 + 1, n % 50 + 1, n % 5 + 1, 'Worth reading.', now(), now() FROM generate_series(1, 120) n;
      INSERT INTO orders (user_id, status, address, total_cents, created_at, updated_at)
        SELECT n % 50 + 1, 'confirmed', '1 Mill Lane', 824, now(), now() FROM generate_series(1, 100) n;
      INSERT INTO line_items (order_id, book_id, quantity, price_cents) SELECT id, 1, 1, 824 FROM orders;
    SQL
  end
end
