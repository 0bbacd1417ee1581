class CreateTables < ActiveRecord::Migration[6.1]
  def change
    create_table :users do |t|
      t.string :email, null: false, index: { unique: true }
      t.string :name, null: false
      t.string :password_digest, null: false
    end
    create_table :books do |t|
      t.string :title, null: false
      t.string :author, null: false
      t.text :description
      t.integer :price_cents, null: false
      t.float :rating, null: false, default: 0
    end
    create_table :reviews do |t|
      t.references :book, :user, null: false, foreign_key: true
      t.integer :stars, null: false
      t.text :body
      t.timestamps
    end
    create_table :orders do |t|
      t.references :user, null: false, foreign_key: true
      t.string :status, null: false, default: "placed"
      t.string :address, null: false
      t.integer :total_cents, null: false
      t.timestamps
    end
    create_table :line_items do |t|
      t.references :order, :book, null: false, foreign_key: true
      t.integer :quantity, :price_cents, null: false
    end
    create_table :emails do |t|
      t.string :recipient, :subject, null: false
      t.timestamps
    end
  end
end
